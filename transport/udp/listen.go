package udp

import (
	"context"
	"net"
	"syscall"
)

// readBuffer is what is asked of the system for each socket. It may grant less.
const readBuffer = 1 << 20

// Listen opens n sockets, at least one, on address (HOST:PORT). The kernel distributes incoming
// datagrams among them by source (SO_REUSEPORT). On systems other than Linux it opens one
// socket. It fails if the address is already in use, even by sockets that allow sharing.
func Listen(ctx context.Context, address string, n int) (sockets []net.PacketConn, err error) {
	defer func() {
		if err != nil {
			for _, s := range sockets {
				s.Close()
			}
			sockets = nil
		}
	}()
	if !shareable {
		n = 1
	}
	var lc net.ListenConfig
	for len(sockets) < max(n, 1) {
		pc, err := lc.ListenPacket(ctx, "udp", address)
		if err != nil {
			return sockets, err
		}
		sockets = append(sockets, pc)
		u := pc.(*net.UDPConn)
		_ = u.SetReadBuffer(readBuffer)
		if n <= 1 || len(sockets) > 1 {
			continue
		}
		// Sharing is enabled after the first bind, so that this fails if the address is in use.
		raw, err := u.SyscallConn()
		if err == nil {
			err = share(raw)
		}
		if err != nil {
			return sockets, err
		}
		address = pc.LocalAddr().String() // with a port
		lc.Control = func(_, _ string, c syscall.RawConn) error { return share(c) }
	}
	return sockets, nil
}
