package node

import (
	"crypto/tls"
	"net"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// runWeb runs a Node with one ws or wss listener, and returns its URL.
func runWeb(t *testing.T, scheme string) (*Node, string) {
	l := Listener{URL: scheme + "://127.0.0.1:0"}
	if scheme == "wss" {
		donor := httptest.NewTLSServer(nil)
		donor.Close()
		l.TLS = &tls.Config{Certificates: donor.TLS.Certificates}
	}
	n, ended := start(t, Config{Listeners: []Listener{l}}), make(chan error)
	go func() { ended <- n.Run(t.Context()) }()
	t.Cleanup(func() { <-ended })
	return n, n.URLs()[0]
}

// bareLogin logs in with a client that starts no goroutine.
func bareLogin(t *testing.T, url string, id *crypto.Identity) *websocket.Conn {
	d := websocket.Dialer{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}}
	c, _, err := d.Dial(url, nil)
	require.NoError(t, err)
	require.NoError(t, c.SetReadDeadline(time.Now().Add(wait)))
	h := handshake.NewClient(&handshake.ClientConfig{Identity: id})
	answer, err := h.Receive(readFrame(t, c))
	require.NoError(t, err)
	require.NoError(t, c.WriteMessage(websocket.BinaryMessage, answer.Append(nil)))
	_, err = h.Receive(readFrame(t, c))
	require.NoError(t, err)
	return c
}

func readFrame(t *testing.T, c *websocket.Conn) *frame.Brep {
	_, b, err := c.ReadMessage()
	require.NoError(t, err)
	f, err := frame.DecodeBrep(b)
	require.NoError(t, err)
	return &f
}

// awaitParked waits until no goroutine serves a connection.
func awaitParked(t *testing.T) {
	stacks := make([]byte, 1<<20)
	require.Eventually(t, func() bool {
		return !strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "relay.(*reader)")
	}, wait, 10*tick)
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // which empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestIdleCost bounds what an idle connection holds. The bytes include the client's socket.
func TestIdleCost(t *testing.T) {
	testenv.Long(t)
	const connections = 30 // in each round
	for scheme, limit := range map[string]int64{"ws": 6 << 10, "wss": 10 << 10} {
		t.Run(scheme, func(t *testing.T) {
			_, url := runWeb(t, scheme)
			var sockets []net.Conn
			defer func() {
				for _, s := range sockets {
					s.Close()
				}
			}()
			connect := func() {
				for range connections {
					socket := bareLogin(t, url, testenv.Identity(t)).NetConn()
					if c, ok := socket.(*tls.Conn); ok {
						socket = c.NetConn()
					}
					sockets = append(sockets, socket)
				}
				awaitParked(t)
			}
			// Package crypto builds large tables for a key that has signed often, as the relay's will have.
			for range 3 {
				connect()
			}
			// Take the median of several rounds, since maps and other shared structures grow in steps.
			var each [5]int64
			heap, goroutines := liveHeap(), runtime.NumGoroutine()
			for i := range each {
				connect()
				before := heap
				heap = liveHeap()
				each[i] = (heap - before) / connections
			}
			slices.Sort(each[:])
			assert.Less(t, each[len(each)/2], limit, "bytes per connection: %v", each)
			assert.Less(t, runtime.NumGoroutine()-goroutines, connections)
		})
	}
}

func TestParkedSessions(t *testing.T) {
	testenv.Medium(t)
	for _, scheme := range []string{"ws", "wss"} {
		t.Run(scheme, func(t *testing.T) {
			n, url := runWeb(t, scheme)
			var ids [5]*crypto.Identity
			var conns [5]*websocket.Conn
			for i := range ids {
				ids[i] = testenv.Identity(t)
				conns[i] = bareLogin(t, url, ids[i])
				defer conns[i].Close()
			}
			const pinging, replaced, kicked, leaving, staying = 0, 1, 2, 3, 4
			awaitParked(t)
			ping := frame.Brep{Type: frame.TypePing, Sender: ids[pinging].Public(), Payload: make([]byte, 8)}
			require.NoError(t, conns[pinging].WriteMessage(websocket.BinaryMessage, ping.Append(nil)))
			assert.Equal(t, frame.TypePong, readFrame(t, conns[pinging]).Type)
			awaitParked(t)

			defer bareLogin(t, url, ids[replaced]).Close()
			assert.Equal(t, frame.TypeError, readFrame(t, conns[replaced]).Type)
			n.Server().Kick(relay.Match{Address: relay.KeyAddress(ids[kicked].Public())}, &relay.Refusal{Code: relay.CodeDenied})
			assert.Equal(t, frame.TypeError, readFrame(t, conns[kicked]).Type)
			conns[leaving].Close()
			require.Eventually(t, func() bool { return n.Server().Stats().Sessions == 3 }, wait, tick)
			require.NoError(t, n.Shutdown(testContext(t)))
			assert.Equal(t, frame.TypeGoAway, readFrame(t, conns[staying]).Type)
		})
	}
}
