package direct

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stun"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// serveSTUN answers one request at an address, and tells the client that it is seen as another.
func (l *lan) serveSTUN(t *testing.T, at, seen string) {
	listener := relaytest.NewListener()
	l.ports[netip.MustParseAddrPort(at)] = listener
	t.Cleanup(func() { listener.Close() })
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		request := make([]byte, stun.MaxMessageSize)
		n, _ := conn.Read(request)
		response, err := stun.Answer(request[:n], netip.MustParseAddrPort(seen))
		assert.NoError(t, err)
		_, _ = conn.Write(response)
	}()
}

func TestCandidatesAndExplanations(t *testing.T) {
	const own, v4, v6 = "192.168.1.2:40001", "198.51.100.1:3478", "[2001:db8::1]:3478"
	for name, c := range map[string]struct {
		relay, server, seen string // where we reach the relay, where STUN answers, and what it sees
		theirs              uint16 // the port of the peer's second candidate; its first has 2000
		offered             bool
		reason              string
	}{
		"ports are kept":            {v4, v4, "203.0.113.5:40001", 2000, true, "a firewall or router"},
		"ours changes":              {v4, v4, "203.0.113.5:50000", 2000, true, "the router on this side changes ports"},
		"theirs changes":            {v4, v4, "203.0.113.5:40001", 2001, true, "the peer's router changes ports"},
		"STUN is closed":            {v4, v6, "203.0.113.5:40001", 2000, false, v4 + " did not answer"},
		"STUN is behind a proxy":    {v4, v4, "127.0.0.1:50000", 2000, false, "does not see our public address"},
		"IPv4 is preferred":         {v6, v4, "203.0.113.5:40001", 2000, true, "a firewall or router"},
		"but IPv6 is asked as well": {v6, v6, "[2001:db8::5]:40001", 2000, true, "a firewall or router"},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, r *rig) {
				r.lan.serveSTUN(t, c.server, c.seen)
				link := &endpoint.Conn{Dialed: netconn.Dialed{Host: "relay.example"}, STUN: netip.MustParseAddrPort(c.relay)}
				s, err := openSite(t.Context(), r.alice.host, link, true)
				require.NoError(t, err)
				defer s.close()
				want := []netip.AddrPort{netip.MustParseAddrPort(c.seen), netip.MustParseAddrPort(own)}
				if !c.offered {
					want = want[1:]
				}
				require.Equal(t, want, s.candidates)
				peer := r.bob.host.subnet.Addr()
				require.ErrorContains(t, s.explain([]netip.AddrPort{netip.AddrPortFrom(peer, 2000), netip.AddrPortFrom(peer, c.theirs)}), c.reason)
			})
		})
	}
}
