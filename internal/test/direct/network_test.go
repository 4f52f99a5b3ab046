//go:build (long || medium) && linux

package direct

// These tests check that the simulated networks are what the other tests take them for.

import (
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/netns"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

func addHost(t *testing.T, to interface{ Host() (*netns.Host, error) }) *netns.Host {
	h, err := to.Host()
	require.NoError(t, err)
	return h
}

func addLAN(t *testing.T, n *netns.Network, nat netns.NAT, uplink netns.Link) *netns.LAN {
	lan, err := n.LAN(nat, uplink)
	require.NoError(t, err)
	return lan
}

func listen(t *testing.T, h *netns.Host, address string) (l net.Listener) {
	require.NoError(t, h.Do(func() (err error) {
		l, err = net.Listen("tcp4", address)
		return err
	}))
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func dial(h *netns.Host, address string, timeout time.Duration) (conn net.Conn, err error) {
	err = h.Do(func() (err error) {
		conn, err = net.DialTimeout("tcp4", address, timeout)
		return err
	})
	return conn, err
}

func TestNetworkNATs(t *testing.T) {
	long(t)
	const delay = 20 * time.Millisecond
	n := netns.ForTest(t)
	server := addHost(t, n)
	l := listen(t, server, server.Addr.String()+":80")
	for _, nat := range []netns.NAT{netns.Drop, netns.Reset, netns.Random} {
		h := addHost(t, addLAN(t, n, nat, netns.Link{Delay: delay, Mbits: 10}))
		preserved := true
		for range 3 { // a random port can be the same by chance
			start := time.Now()
			out, err := dial(h, l.Addr().String(), servetest.Patience)
			require.NoError(t, err)
			defer out.Close()
			require.GreaterOrEqual(t, time.Since(start), 2*delay)
			in, err := l.Accept()
			require.NoError(t, err)
			defer in.Close()
			seen := netip.MustParseAddrPort(in.RemoteAddr().String())
			require.Equal(t, h.Public, seen.Addr())
			preserved = preserved && int(seen.Port()) == out.LocalAddr().(*net.TCPAddr).Port
		}
		require.Equal(t, nat != netns.Random, preserved, "NAT %d", nat)

		if nat == netns.Reset {
			_, err := dial(server, h.Public.String()+":2000", servetest.Patience)
			require.ErrorIs(t, err, syscall.ECONNREFUSED)
		} else {
			_, err := dial(server, h.Public.String()+":2000", 10*delay)
			require.True(t, os.IsTimeout(err), "NAT %d: %v", nat, err)
		}
	}
}

func TestNetworkCutAndClose(t *testing.T) {
	long(t)
	n := netns.ForTest(t)
	lan := addLAN(t, n, netns.Drop, netns.Link{})
	a, b := addHost(t, lan), addHost(t, lan)
	address := listen(t, b, b.Addr.String()+":80").Addr().String()

	require.NoError(t, netns.Cut(a, b))
	_, err := dial(a, address, 200*time.Millisecond)
	require.True(t, os.IsTimeout(err), err)
	require.NoError(t, netns.Restore(a, b))
	conn, err := dial(a, address, servetest.Patience)
	require.NoError(t, err)
	require.NoError(t, conn.Close())

	sleep := exec.Command("sleep", "60")
	require.NoError(t, a.Start(sleep))
	n.Close()
	require.EqualError(t, sleep.Wait(), "signal: killed")
}
