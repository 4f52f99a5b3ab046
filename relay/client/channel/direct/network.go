package direct

import (
	"context"
	"net"
	"net/netip"
	"syscall"

	"github.com/sotto-relay/sotto/internal/localaddr"
)

// A network is the machine's sockets and interfaces. Tests replace it.
type network interface {
	listen(ctx context.Context) (port, error)

	// lookupIPv4 returns an IPv4 address of host, or zero.
	lookupIPv4(ctx context.Context, host string) netip.Addr

	// subnets returns our addresses with the lengths of their prefixes, the most useful first, because
	// an offer has room for only a few.
	subnets() []netip.Prefix
}

// A port accepts TCP connections, and makes others from the same number.
type port interface {
	net.Listener
	number() uint16
	dial(ctx context.Context, to netip.AddrPort) (net.Conn, error)
}

type systemNetwork struct{}

func (systemNetwork) listen(ctx context.Context) (port, error) {
	config := net.ListenConfig{Control: sharePort}
	config.SetMultipathTCP(false) // a simultaneous open needs plain TCP
	l, err := config.Listen(ctx, "tcp", ":0")
	return systemPort{l}, err
}

func (systemNetwork) lookupIPv4(ctx context.Context, host string) netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, stunTimeout)
	defer cancel()
	if addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip4", host); len(addresses) > 0 {
		return addresses[0].Unmap()
	}
	return netip.Addr{}
}

func (systemNetwork) subnets() (all []netip.Prefix) {
	for _, a := range localaddr.Ranked() { // If the system hides its addresses, STUN may still find one.
		all = append(all, a.Prefix)
	}
	return all
}

type systemPort struct{ net.Listener }

func (p systemPort) number() uint16 { return uint16(p.Addr().(*net.TCPAddr).Port) }

func (p systemPort) dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{Port: int(p.number())}, Control: sharePort}
	return d.DialContext(ctx, "tcp", to.String())
}

// sharePort lets a socket have the same local port as others of this process.
func sharePort(_, _ string, c syscall.RawConn) (err error) {
	if err := c.Control(func(fd uintptr) { err = setReuse(fd) }); err != nil {
		return err
	}
	return err
}
