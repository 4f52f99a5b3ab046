package localaddr

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func newLink(name string, flags net.Flags, prefixes string) link {
	l := link{name: name, flags: flags}
	for p := range strings.FieldsSeq(prefixes) {
		l.prefixes = append(l.prefixes, netip.MustParsePrefix(p))
	}
	return l
}

func ethernet(name, prefixes string) link {
	return newLink(name, net.FlagRunning|net.FlagBroadcast, prefixes)
}

func TestRank(t *testing.T) {
	var (
		lo     = newLink("lo", net.FlagRunning|net.FlagLoopback, "127.0.0.1/8")
		lan    = ethernet("wlan0", "192.168.1.5/24 fe80::5/64")
		docker = ethernet("docker0", "172.17.0.1/16")
		bridge = ethernet("lab", "10.9.0.1/24")
		vpn    = newLink("utun3", net.FlagRunning|net.FlagPointToPoint, "10.8.0.6/24")
	)
	for name, c := range map[string]struct {
		links         []link
		sources, want string
	}{
		"no interfaces":                {},
		"the default route":            {[]link{lo, ethernet("eth0", "10.0.0.7/24"), lan}, "192.168.1.5", "192.168.1.5 10.0.0.7 127.0.0.1"},
		"its source among several":     {[]link{ethernet("eth0", "10.0.0.7/24 10.0.1.7/24"), bridge}, "10.0.1.7", "10.0.1.7 10.0.0.7 10.9.0.1"},
		"a bridge to the LAN":          {[]link{lan, ethernet("vEthernet (External)", "10.0.0.1/24")}, "10.0.0.1", "10.0.0.1 192.168.1.5"},
		"no default route":             {[]link{lo, docker, bridge, vpn, lan}, "", "192.168.1.5 10.8.0.6 10.9.0.1 172.17.0.1 127.0.0.1"},
		"a VPN has the default route":  {[]link{bridge, vpn, lan}, "10.8.0.6", "192.168.1.5 10.8.0.6 10.9.0.1"},
		"a VPN on Windows":             {[]link{newLink("Office", net.FlagRunning, "10.8.0.6/32"), lan}, "10.8.0.6", "192.168.1.5 10.8.0.6"},
		"a VPN that imitates Ethernet": {[]link{docker, ethernet("tap0", "10.8.0.6/24"), lan}, "10.8.0.6", "192.168.1.5 10.8.0.6 172.17.0.1"},
		"only tunnels":                 {[]link{vpn, newLink("ppp0", net.FlagRunning, "10.64.0.2/32")}, "10.64.0.2", "10.64.0.2 10.8.0.6"},
		"IPv6 only":                    {[]link{docker, bridge, ethernet("en0", "192.0.0.2/32 169.254.3.4/16 fd00::5/64")}, "192.0.0.2 fd00::5", "fd00::5 10.9.0.1 169.254.3.4 172.17.0.1"},
		"only IPv6 has a route":        {[]link{lan, ethernet("eth0", "fd00::5/64 10.0.0.7/24")}, "fd00::5", "10.0.0.7 fd00::5 192.168.1.5"},
		"temporary IPv6 addresses":     {[]link{ethernet("en0", "fd00::5/64 fd00::6/64 fd00::7/64"), vpn}, "fd00::6", "fd00::6 10.8.0.6 fd00::5 fd00::7"},
		"a cable without a router":     {[]link{lo, docker, ethernet("eth0", "169.254.3.4/16")}, "", "169.254.3.4 172.17.0.1 127.0.0.1"},
		"a lease after a link-local":   {[]link{vpn, ethernet("eth0", "169.254.3.4/16 10.0.0.7/24")}, "", "10.0.0.7 10.8.0.6 169.254.3.4"},
		"an unplugged cable":           {[]link{lo, newLink("eth0", net.FlagUp|net.FlagBroadcast, "10.0.0.7/24")}, "10.0.0.7", "127.0.0.1"},
	} {
		var sources []netip.Addr
		for s := range strings.FieldsSeq(c.sources) {
			sources = append(sources, netip.MustParseAddr(s))
		}
		var got []string
		for _, a := range rank(c.links, sources) {
			got = append(got, a.Prefix.Addr().String())
		}
		assert.Equal(t, c.want, strings.Join(got, " "), name)
	}
}

func TestBridgesHideNothing(t *testing.T) {
	for _, name := range []string{"br-", "net"} {
		var links []link
		for i := range 50 {
			links = append(links, ethernet(fmt.Sprint(name, i), fmt.Sprintf("172.20.%d.1/24 fd00:%d::1/64", i, i)))
		}
		links = append(links, ethernet("eth0", "192.168.1.5/24 fd01::5/64"), newLink("wg0", net.FlagRunning, "10.8.0.1/24"))
		ranked := rank(links, nil)
		assert.Len(t, ranked, 103)
		for i, want := range []string{"192.168.1.5/24", "fd01::5/64", "10.8.0.1/24"} {
			assert.Equal(t, want, ranked[i].Prefix.String(), name)
		}
		assert.Equal(t, name == "br-", slices.ContainsFunc(ranked, Address.IsInternal))
	}
}
