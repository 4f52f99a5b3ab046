//go:build (long || medium) && linux

package direct

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/netns"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// ip runs commands of iproute2, one from each line.
func (u *user) ip(format string, args ...any) {
	script := filepath.Join(u.t.TempDir(), "script")
	require.NoError(u.t, os.WriteFile(script, fmt.Appendf(nil, format+"\n", args...), 0o600))
	require.NoError(u.t, u.Run("ip", "-batch", script))
}

// addInterface adds a running interface that leads nowhere.
func (u *user) addInterface(name, prefix string) {
	u.ip("link add %[1]s type veth peer name %[1]s-end\naddress add %[2]s dev %[1]s\nlink set %[1]s up\nlink set %[1]s-end up", name, prefix)
}

// renewLAN moves the LAN's address to a new interface, lan0, which the system lists after all others.
func (u *user) renewLAN() {
	u.ip("address flush dev eth0\nlink add lan0 index 1000 type bridge\nlink set eth0 master lan0\naddress add %v/24 dev lan0\nlink set lan0 up", u.Addr)
}

func (u *user) addDefaultRoute() {
	u.ip("route add default via %v", netip.PrefixFrom(u.Addr, 24).Masked().Addr().Next())
}

func (u *user) addBridges(n int) {
	for i := range n {
		u.addInterface(fmt.Sprint("net", i), fmt.Sprintf("172.%d.%d.1/24", 16+u.Addr.As4()[3]%16, i))
	}
}

func neighbors(t *testing.T) (a, b *user) {
	lan := addLAN(t, netns.ForTest(t), netns.Drop, netns.Link{})
	return newUser(t, addHost(t, lan)), newUser(t, addHost(t, lan))
}

// shareLocally offers a text, and returns the code and the address in it.
func (u *user) shareLocally(flags ...string) (share *process, code string, address netip.AddrPort) {
	share = u.start(u.commandLine(append([]string{"share", "--local", "--json", "-m", "hello"}, flags...)...)...)
	var announced struct{ Code string }
	require.NoError(u.t, json.NewDecoder(share.stdout).Decode(&announced))
	_, escaped, _ := strings.Cut(announced.Code, "@tcp://")
	hostPort, err := url.PathUnescape(escaped)
	require.NoError(u.t, err)
	return share, announced.Code, netip.MustParseAddrPort(hostPort)
}

func TestLocalShareFindsTheLAN(t *testing.T) {
	long(t)
	for name, arrange := range map[string]func(from, to *user) (want netip.Addr){
		"default route": func(from, _ *user) netip.Addr {
			from.addInterface("other", "10.7.0.5/24")
			from.renewLAN()
			from.addDefaultRoute()
			return from.Addr
		},
		"no default route": func(from, _ *user) netip.Addr {
			from.addBridges(2)
			from.addInterface("tap0", "10.7.0.5/24")
			from.renewLAN()
			return from.Addr
		},
		"VPN": func(from, _ *user) netip.Addr {
			from.addBridges(2)
			from.addInterface("tap0", "10.8.0.6/24")
			from.renewLAN()
			from.ip("route add default via 10.8.0.1")
			return from.Addr
		},
		"IPv6 only": func(from, to *user) netip.Addr {
			from.addBridges(2)
			from.ip("address flush dev eth0\naddress add fd00::5/64 dev eth0 nodad\nroute add default via fd00::1")
			to.ip("address add fd00::6/64 dev eth0 nodad")
			return netip.MustParseAddr("fd00::5")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			from, to := neighbors(t)
			want := arrange(from, to)
			from.awaitInterfaces()
			share, code, address := from.shareLocally()
			require.Equal(t, want, address.Addr())
			require.Contains(t, string(to.run(to.commandLine("get", code, "--yes")...)), "hello")
			require.NoError(t, share.cmd.Wait())
		})
	}
}

func TestBridgesDoNotHideTheLAN(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	server, client := w.oneLAN(netns.Link{})
	for _, u := range []*user{server, client} {
		u.addBridges(50)
		u.renewLAN()
		u.addDefaultRoute()
		u.awaitInterfaces()
	}
	tu := w.tunnel(server, client)
	tu.awaitDirect()
	require.Contains(t, tu.client.log(), server.Addr.String())
	require.NoError(t, tu.finish())
}

// firewall applies a verdict of nftables to all incoming TCP.
func (u *user) firewall(verdict string) {
	require.NoError(u.t, u.Run("nft", "table inet wall { chain incoming { type filter hook input priority filter; meta l4proto tcp "+verdict+"; }; }"))
}

func TestBothSidesNameTheFirewall(t *testing.T) {
	long(t)
	for _, verdict := range []string{"drop", "reject with tcp reset", "reject with icmpx admin-prohibited"} {
		t.Run(verdict, func(t *testing.T) {
			t.Parallel()
			from, to := neighbors(t)
			from.firewall(verdict)
			share, code, address := from.shareLocally("--expire", "2s")
			get := to.start(to.commandLine("get", code, "--yes", "--timeout", "2s")...)
			for _, p := range []*process{get, share} {
				require.Error(t, p.cmd.Wait())
				require.Regexp(t, fmt.Sprintf(`firewall.* TCP port %d\b.*--relay.*\n$`, address.Port()), p.log())
			}
		})
	}
}

func TestOpeningThePortRescuesALocalShare(t *testing.T) {
	long(t)
	from, to := neighbors(t)
	from.firewall("drop")
	share, code, _ := from.shareLocally("--listen", "9000")
	get := to.start(to.commandLine("get", code, "--yes")...)
	get.await("does not answer, still trying")
	share.await("nobody has connected yet")
	for _, p := range []*process{get, share} {
		require.Regexp(t, "firewall.* TCP port 9000", p.log())
	}
	require.NoError(t, from.Run("nft", "insert rule inet wall incoming tcp dport 9000 accept"))
	require.NoError(t, get.cmd.Wait())
	require.NoError(t, share.cmd.Wait())
}

func TestAnOpenPortIsNotBlamed(t *testing.T) {
	long(t)
	from, to := neighbors(t)
	share, _, address := from.shareLocally("--expire", "12s") // which outlasts the quiet wait
	conn, err := dial(to.Host, address.String(), servetest.Patience)
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	require.Error(t, share.cmd.Wait())
	require.Contains(t, share.log(), "the code has expired")
	require.NotContains(t, share.log(), "firewall")
}

// awaitInterfaces waits until all interfaces are running, which the kernel may report a second late.
func (u *user) awaitInterfaces() {
	servetest.Eventually(u.t, "the interfaces are running", func() bool {
		var all []net.Interface
		require.NoError(u.t, u.Do(func() (err error) {
			all, err = net.Interfaces()
			return err
		}))
		return !slices.ContainsFunc(all, func(in net.Interface) bool { return in.Flags&net.FlagUp != 0 && in.Flags&net.FlagRunning == 0 })
	})
}
