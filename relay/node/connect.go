package node

import (
	"cmp"
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// Serve accepts the connections of a transport of your own, and speaks a dialect on them with the Node's
// settings. dialect is "brep", which package client speaks, "json" or "blind". Sessions of brep are pinged, so the
// transport need not detect a dead peer. If it can be slow, it must be a [transport.Progresser].
//
// Like [relay.Server.Serve], it always closes l and returns an error, which is [relay.ErrServerClosed] once the
// Node shuts down. It fails at once if the Config has none of Store, Cluster and InMemory.
func (n *Node) Serve(l transport.Listener, dialect string) error {
	d, err := n.dialect(dialect)
	if err = cmp.Or(err, n.noStore); err != nil {
		_ = l.Close()
		return err
	}
	if b, ok := d.(brep.Dialect); ok {
		d = withPings(b)
	}
	return n.srv.Serve(l, d)
}

// Dialer returns a function that connects to the Node in memory, for client.Config.Dial. The connections are
// served with the Node's settings. dialect is as for [Node.Serve].
//
// The Policy and the Access see the values of the context that is passed to the function, as they see those of an HTTP
// request. A test or the service's own client can therefore give client.New a context with what the middleware would add.
func (n *Node) Dialer(dialect string) transport.Dialer {
	d, err := n.dialect(dialect)
	return func(ctx context.Context) (transport.Conn, error) {
		if err != nil {
			return nil, fmt.Errorf("%w: %w", transport.ErrInvalidAddress, err)
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		client, server := pipe.Options{}.NewContext(ctx)
		n.srv.Speak(d).HandleConn(server)
		return client, nil
	}
}

func (n *Node) dialect(name string) (relay.Dialect, error) {
	d, ok := n.dialects[name]
	if !ok {
		return nil, fmt.Errorf("node: the dialect must be brep, json or blind, not %q; Node.Handler serves the mailbox", name)
	}
	return d, nil
}

// dialects returns the dialects of a derived Config that have connections, by name.
func (c *Config) dialects() map[string]relay.Dialect {
	return map[string]relay.Dialect{"brep": c.Brep, "json": c.JSON, "blind": c.Blind}
}
