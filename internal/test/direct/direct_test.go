//go:build (long || medium) && linux

package direct

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/netns"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/internal/testenv/sshtest"
)

func TestMain(m *testing.M) { servetest.Main(m) }

func long(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
}

var (
	// distant gives two LANs a round trip of 100 ms. Its rate bounds the work of delaying packets.
	distant = netns.Link{Delay: 25 * time.Millisecond, Mbits: 20}

	// slowUplink makes 1 MiB take a second, so a transfer lasts until an attempt is due.
	slowUplink = netns.Link{Mbits: 8}
)

// logFirstAttempt records whether a failure came before the first path, for counting with -count and -v.
func logFirstAttempt(p *process) {
	before, _, _ := strings.Cut(p.log(), saysDirect)
	p.t.Logf("%s: the first attempt succeeded: %t", p.t.Name(), !strings.Contains(before, saysRelayed))
}

func TestOneLAN(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	server, client := w.oneLAN(netns.Link{})
	tu := w.tunnel(server, client)
	tu.awaitDirect()
	require.Contains(t, tu.client.log(), server.Addr.String())
	require.Contains(t, tu.expose.log(), client.Addr.String())
	require.NoError(t, tu.finish())
}

func TestIPv6(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	server, client := w.oneLAN(netns.Link{})
	require.NoError(t, server.Run("ip", "address", "add", "2001:db8::1/64", "dev", "eth0", "nodad"))
	require.NoError(t, client.Run("ip", "address", "add", "2001:db8::2/64", "dev", "eth0", "nodad"))
	require.NoError(t, netns.Cut(server.Host, client.Host))
	tu := w.tunnel(server, client)
	tu.awaitDirect()
	require.Contains(t, tu.client.log(), "2001:db8::1")
	require.NoError(t, tu.finish())
}

func TestNATsThatPreservePorts(t *testing.T) {
	long(t)
	for name, c := range map[string]struct {
		nat    netns.NAT
		uplink netns.Link
		isBusy bool
	}{
		"drop":       {nat: netns.Drop},
		"reset/idle": {nat: netns.Reset, uplink: distant},
		"reset/busy": {nat: netns.Reset, uplink: distant, isBusy: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := withSTUN(t)
			server, client := w.behind(c.nat, c.uplink), w.behind(c.nat, c.uplink)
			tu := w.tunnel(server, client)
			if start := time.Now(); c.isBusy {
				require.NoError(t, tu.echoWhile(func(int) bool { return !tu.client.says(saysDirect) && time.Since(start) < servetest.Patience }))
				require.Contains(t, tu.client.log(), saysDirect)
			}
			tu.awaitDirect()
			logFirstAttempt(tu.client)
			require.Contains(t, tu.client.log(), server.Public.String())
			require.Contains(t, tu.expose.log(), client.Public.String())
			require.NoError(t, tu.finish())
		})
	}
}

// requireFailure checks that both sides explain a failed attempt, and that the tunnel works all the same.
func requireFailure(tu *tunnel, reason string) {
	for _, side := range []*process{tu.client, tu.expose} {
		side.await(saysRelayed)
		side.await(reason)
	}
	tu.requireRelayed()
	require.NoError(tu.t, tu.finish())
}

func TestNATWithRandomPorts(t *testing.T) {
	long(t)
	w := withSTUN(t)
	requireFailure(w.tunnel(w.behind(netns.Random, netns.Link{}), w.behind(netns.Drop, netns.Link{})), "changes ports")
}

func TestNATsWithoutSTUN(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	requireFailure(w.tunnel(w.behind(netns.Drop, netns.Link{}), w.behind(netns.Drop, netns.Link{})), "STUN")
}

// retry gives a step that needs an unbroken path three tries.
func retry(t *testing.T, what string, step func() bool) {
	t.Helper()
	for tries := 1; !step(); tries++ {
		require.Less(t, tries, 3, what)
	}
}

func TestSSHSurvivesFaults(t *testing.T) {
	long(t)
	w := withSTUN(t)
	server, client := w.behind(netns.Drop, netns.Link{}), w.behind(netns.Drop, netns.Link{})
	tu := w.sshTunnel(server, client)
	tu.awaitDirect()

	// The cut comes in the middle of a transfer, with records in flight both ways.
	var cutErr error
	require.NoError(t, tu.echoWhile(func(sent int) bool {
		if sent == 4*probeSize {
			cutErr = netns.Cut(server.Host, client.Host)
		}
		return sent < 8*probeSize
	}))
	require.NoError(t, cutErr)
	require.GreaterOrEqual(t, tu.relayedShare(), 1.0)
	tu.client.await(saysRelayed)
	require.NoError(t, netns.Restore(server.Host, client.Host))

	retry(t, "the session continues while the relay is down", func() bool {
		tu.awaitDirect()
		return w.completesWithoutRelay(tu.probe)
	})
	require.EqualError(t, tu.finish(), fmt.Sprint("exit status ", sshtest.ExitStatus))
}

func TestTunnelEndsWhileTheRelayIsDown(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	retry(t, "sotto connect succeeds while the relay is down", func() bool {
		tu := w.tunnel(w.oneLAN(netns.Link{}))
		tu.awaitDirect()
		return w.completesWithoutRelay(func() error { return cmp.Or(tu.probe(), tu.finish()) })
	})
}

func TestBlockClosesThePath(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	server, client := w.oneLAN(netns.Link{})
	tu := w.tunnel(server, client)
	tu.awaitDirect()
	server.run(server.program, "block", client.address(), "--relay", w.url)
	tu.expose.await("blocked")
	tu.client.await(saysRelayed)
}

func TestRememberedSetting(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	server, client := w.oneLAN(netns.Link{})
	for _, u := range []*user{server, client} {
		u.run(u.program, "use", w.url, "--direct")
		u.flags = nil
	}
	tu := w.tunnel(server, client)
	tu.awaitDirect()
	require.NoError(t, tu.finish())
}

// traceSockets makes the user's next command record each socket that it opens, however briefly.
func traceSockets(u *user) (sockets func() []string) {
	file := filepath.Join(u.home, "trace")
	// With -D the program stays our child, and strace ends with it.
	u.wrapper = []string{servetest.Tool(u.t, "strace"), "-D", "-f", "-e", "trace=socket", "-o", file}
	return func() []string {
		trace, err := os.ReadFile(file)
		require.NoError(u.t, err)
		return regexp.MustCompile(`socket\(.*`).FindAllString(string(trace), -1)
	}
}

// watchSTUN returns a function that reports whether a packet has reached the relay's STUN port.
func (w *world) watchSTUN() (isContacted func() bool) {
	nft := servetest.Tool(w.t, "nft")
	w.operator.run(nft, "table ip watch { chain incoming { type filter hook input priority filter; th dport "+stunPort+" counter; }; }")
	return func() bool {
		return !strings.Contains(string(w.operator.run(nft, "list table ip watch")), "packets 0 ")
	}
}

func TestOptIn(t *testing.T) {
	long(t)
	direct := []string{"--direct"}
	for name, flags := range map[string][2][]string{"neither": {}, "only the server": {direct, nil}, "only the client": {nil, direct}} {
		setUp := func(t *testing.T) (w *world, server, client *user) {
			t.Parallel()
			w = withSTUN(t)
			server, client = w.oneLAN(slowUplink)
			server.flags, client.flags = flags[0], flags[1]
			return w, server, client
		}
		t.Run(name+"/tunnel", func(t *testing.T) {
			w, server, client := setUp(t)
			serverSockets, clientSockets, isContacted := traceSockets(server), traceSockets(client), w.watchSTUN()
			tu := w.tunnel(server, client)
			tu.requireRelayed()
			if client.flags != nil {
				tu.client.await(saysRelayed)
			}
			require.NoError(t, tu.finish())
			require.Len(t, serverSockets(), 2, "to the relay and to the target")
			require.Len(t, clientSockets(), 1)
			require.False(t, isContacted())
		})
		t.Run(name+"/share", func(t *testing.T) {
			w, server, client := setUp(t)
			serverSockets, clientSockets, isContacted := traceSockets(server), traceSockets(client), w.watchSTUN()
			_, relayedShare := w.shareFile(server, client, 2<<20)
			require.GreaterOrEqual(t, relayedShare, 1.0)
			require.Len(t, serverSockets(), 1)
			require.Len(t, clientSockets(), 1)
			require.False(t, isContacted())
		})
	}
	t.Run("both", func(t *testing.T) { // shows that the checks above can fail
		t.Parallel()
		w := withSTUN(t)
		server, client := w.oneLAN(netns.Link{})
		serverSockets, clientSockets, isContacted := traceSockets(server), traceSockets(client), w.watchSTUN()
		w.tunnel(server, client).awaitDirect()
		require.Greater(t, len(serverSockets()), 2)
		require.Greater(t, len(clientSockets()), 1)
		require.True(t, isContacted())
	})
}
