//go:build long || medium

package adversary

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/ws"
)

// slowNetwork has 64 kbit/s, a round trip of 600 ms, and the given buffer.
func slowNetwork(t *testing.T, buffer int) *relaytest.Network {
	n := relaytest.NewNetwork(t, 1)
	f := relaytest.Faults{Bandwidth: 8000, Delay: 300 * time.Millisecond, Buffer: buffer}
	n.Set(f, f)
	return n
}

// over serves the relay on a medium, and returns a dialer that goes through n.
func (r *rig) over(medium string, n *relaytest.Network) transport.Dialer {
	l := relaytest.NewListener()
	dial := n.Dial(l.Dial)
	if strings.HasPrefix(medium, "tcp") {
		d := r.dialect
		if medium != "tcp without relay pings" {
			d.PingInterval = 30 * time.Second
		}
		go func() { _ = r.server.Serve(tcp.NewListener(l, brepconn.Framing{}, nil), d) }()
		return tcp.Dialer("relay.test:1", brepconn.Framing{}, &tcp.DialOptions{Dial: dial})
	}
	o := &ws.DialOptions{Dial: dial}
	switch medium {
	case "wss":
		s := &httptest.Server{Listener: l, Config: &http.Server{Handler: ws.Handler(r.server.Speak(r.dialect), nil)}}
		s.StartTLS()
		r.t.Cleanup(s.Close)
		o.TLS = s.Client().Transport.(*http.Transport).TLSClientConfig
		return ws.Dialer("wss://127.0.0.1/", o)
	case "browser":
		o.PingInterval = 24 * time.Hour
	}
	serve(r.t, l, r.server.Speak(r.dialect))
	return ws.Dialer("ws://relay.test/", o)
}

func loginOver(t *testing.T, medium string, dial transport.Dialer, who byte) *brepclient.Client {
	conn, err := dial(t.Context())
	require.NoError(t, err)
	o := &brepclient.ClientOptions{Identity: testenv.NumberedIdentity(who), ManualAck: true}
	if medium == "tcp" || medium == "tcp without relay pings" {
		o.PingInterval = 30 * time.Second
	}
	c, err := brepclient.Connect(t.Context(), conn, o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Two clients on one slow link send each other the largest message, without losing their sessions.
func TestLargeMessagesOnSlowLink(t *testing.T) {
	testenv.Long(t)
	if race.Enabled {
		t.Skip("slow; internal/test/chaos covers slow links under the race detector")
	}
	large := strings.Repeat("x", 4<<20-32)
	for _, medium := range []string{"ws", "wss", "browser", "tcp", "tcp without relay pings", "tcp without client pings"} {
		for _, buffer := range []int{3 << 20, 8 << 20} {
			t.Run(fmt.Sprint(medium, "/", buffer), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					dial := newRig(t).over(medium, slowNetwork(t, buffer))
					var wg sync.WaitGroup
					for _, who := range []byte{alice, bob} {
						c := loginOver(t, medium, dial, who)
						wg.Go(func() {
							exchange(t, c, c, testenv.NumberedIdentity(alice+bob-who).Public(), large)
							exchange(t, c, c, testenv.NumberedIdentity(who).Public(), "still connected")
						})
					}
					wg.Wait()
				})
			})
		}
	}
}

// Both ends notice a silent link, also after a large transfer, and it is no refusal.
func TestSilentLinkIsNoticed(t *testing.T) {
	for _, medium := range []string{"ws", "browser", "tcp"} {
		t.Run(medium, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r, n := newRig(t), relaytest.NewNetwork(t, 1)
				c := loginOver(t, medium, r.over(medium, n), alice)
				exchange(t, c, c, testenv.NumberedIdentity(alice).Public(), strings.Repeat("x", 1<<20))
				quiet := 40 * time.Second // a pong confirms the transfer
				if medium == "tcp" {
					quiet = 20 * time.Minute // it has arrived even at the minimum rate
				}
				time.AfterFunc(quiet, func() { n.Suspend() })
				start := time.Now()
				_, err := c.Receive()
				assert.NotErrorAs(t, err, new(*brepconn.RelayError))
				assert.WithinRange(t, time.Now(), start.Add(quiet), start.Add(quiet+90*time.Second))
				time.Sleep(time.Minute)
				assert.Zero(t, r.server.Stats().Sessions)
			})
		})
	}
}

func TestThrottlingIsNotSilence(t *testing.T) {
	for _, medium := range []string{"ws", "tcp", "tcp without relay pings"} {
		t.Run(medium, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				r.server.Limits.Dialects = map[string]relay.DialectLimits{"brep": {ByteRate: 100, ByteBurst: 1000}}
				c := loginOver(t, medium, r.over(medium, relaytest.NewNetwork(t, 1)), alice)
				start := time.Now()
				exchange(t, c, c, testenv.NumberedIdentity(alice).Public(), strings.Repeat("x", 30_000))
				assert.Greater(t, time.Since(start), 4*time.Minute)
			})
		})
	}
}

// A resetting connection loses what is in transit when it is closed, as a socket with unread
// input does.
type resetting struct {
	net.Conn
	network *relaytest.Network
}

func (resetting) CloseWrite() error { return nil }

func (c resetting) Close() error {
	c.network.Cut()
	return c.Conn.Close()
}

func TestCloseDeliversAcknowledgements(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, n := newRig(t), slowNetwork(t, 1<<20)
		w := r.web()
		c := loginOver(t, "ws", ws.Dialer("ws://relay.test/", &ws.DialOptions{
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				nc, err := n.Dial(w.Dial)(ctx, network, address)
				return resetting{nc, n}, err
			},
		}), bob)
		sender := w.client(testenv.NumberedIdentity(alice))
		var got []frame.Brep
		for i := range byte(200) {
			f := dataFrame(testenv.NumberedIdentity(bob).Public(), "hello")
			f.ID = [16]byte{1, i}
			require.NoError(t, sender.Send(t.Context(), f))
		}
		for range 200 {
			f, err := c.Receive()
			require.NoError(t, err)
			got = append(got, f)
		}
		for _, f := range got {
			c.Ack(&f)
		}
		require.NoError(t, c.Close())
		n.Cut() // the program exits
		time.Sleep(time.Minute)
		assert.Zero(t, r.server.Stats().Held)
	})
}
