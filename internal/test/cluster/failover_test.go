//go:build (long || medium) && unix

package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/transport/ws"
)

// TestNginxForgetsFailures checks that nodes get clients as soon as they are ready, although all have just failed.
func TestNginxForgetsFailures(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()))
	_, addr := servetest.StartBalancer(t, nodes)
	for _, node := range nodes {
		node.Kill()
	}
	require.Equal(t, http.StatusServiceUnavailable, servetest.Status("http://"+addr+"/healthz"))
	nodes[1].Start()
	for range 20 {
		require.Equal(t, http.StatusOK, servetest.Status("http://"+addr+"/healthz"))
	}
}

// TestNodesPingForNginx checks the default that the timeout in deploy/cluster/nginx.conf relies on.
func TestNodesPingForNginx(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	node := servetest.StartCluster(t, []string{pgtest.Shared(t).URL()})[0]
	capabilities, err := servetest.Connect(t, testenv.Identity(t), ws.Dialer(node.URL(), nil)).Capabilities(t.Context())
	require.NoError(t, err)
	assert.Contains(t, servetest.Deployed(t, "cluster/nginx.conf"), fmt.Sprintf("proxy_read_timeout %ds;", 2*capabilities.KeepaliveMillis/1000))

	conn, _, err := websocket.DefaultDialer.DialContext(t.Context(), node.URL()+"/blind", nil)
	require.NoError(t, err)
	defer conn.Close()
	pinged := errors.New("pinged")
	conn.SetPingHandler(func(string) error { return pinged })
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(25*time.Second))) // outside a cluster it takes 30 s
	_, _, err = conn.ReadMessage()
	assert.ErrorIs(t, err, pinged)
}

// TestNginxResolvesNames moves the only node that exists to another address.
func TestNginxResolvesNames(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	node := servetest.Serve(t)
	_, port, _ := net.SplitHostPort(node.Addr)
	var address atomic.Value
	address.Store(netip.MustParseAddr("127.0.0.1"))
	_, addr := servetest.StartBalancer(t, []*servetest.Process{{Addr: "gone:1"}, {Addr: "moving:" + port}, {Addr: "gone:2"}},
		"127.0.0.11", serveDNS(t, "moving.", &address))

	for _, step := range []struct {
		address string
		status  int
	}{{"127.0.0.2", http.StatusServiceUnavailable}, {"127.0.0.1", http.StatusOK}} {
		address.Store(netip.MustParseAddr(step.address))
		servetest.Eventually(t, "nginx uses "+step.address, func() bool { return servetest.Status("http://"+addr+"/healthz") == step.status })
	}
}

// serveDNS answers queries for one name with a netip.Addr, and returns the server's address.
func serveDNS(t *testing.T, name string, address *atomic.Value) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		for buf := make([]byte, 512); ; {
			n, from, err := conn.ReadFrom(buf)
			var m dnsmessage.Message
			if err != nil || m.Unpack(buf[:n]) != nil {
				return
			}
			switch q := m.Questions[0]; {
			case q.Name.String() != name:
				m.RCode = dnsmessage.RCodeNameError
			case q.Type == dnsmessage.TypeA:
				m.Answers = []dnsmessage.Resource{{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 600}, // as Docker's has
					Body:   &dnsmessage.AResource{A: address.Load().(netip.Addr).As4()},
				}}
			}
			m.Response = true
			answer, _ := m.Pack()
			_, _ = conn.WriteTo(answer, from)
		}
	}()
	return conn.LocalAddr().String()
}
