package tcp

import (
	"context"
	"fmt"
	"net"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// Dialer returns a function that connects to an address, HOST:PORT; o may be
// nil. The Conn is a [transport.TryWriter], a [transport.Batcher] and a
// [transport.Progresser].
//
// The connection is direct: HTTP_PROXY and HTTPS_PROXY do not apply. Errors may wrap
// [transport.ErrInvalidAddress] or, with TLS, [transport.ErrRejected].
func Dialer(address string, f transport.Framing, o *DialOptions) transport.Dialer {
	if o == nil {
		o = &DialOptions{}
	}
	options := o.ConnOptions.withDefaults()
	pools := new(stream.Pools)
	return func(ctx context.Context) (transport.Conn, error) {
		if o.Dial == nil {
			if err := netconn.CheckHostPort("tcp", address); err != nil {
				return nil, fmt.Errorf("tcp: connecting to %s: %w: %w", address, transport.ErrInvalidAddress, err)
			}
		}
		nc, err := o.open(ctx, address)
		if stream.TLSRejected(err) {
			err = fmt.Errorf("%w: %w", transport.ErrRejected, err)
		}
		if err != nil {
			return nil, fmt.Errorf("tcp: connecting to %s: %w", address, err)
		}
		keepAlive(nc)
		c := newConn(nc, f, &options, pools)
		host, _, _ := net.SplitHostPort(address) // only o.Dial accepts another form
		c.dialed = &netconn.Dialed{Host: host, Proxied: o.Dial != nil}
		return c, nil
	}
}

func (o *DialOptions) open(ctx context.Context, address string) (net.Conn, error) {
	open := o.Dial
	if open == nil {
		open = new(net.Dialer).DialContext
	}
	nc, err := open(ctx, "tcp", address)
	if err != nil || o.TLS == nil {
		return nc, err
	}
	nc, err = stream.ClientTLS(ctx, nc, o.TLS, address)
	return nc, stream.ExplainNoTLS(err, "tcp")
}
