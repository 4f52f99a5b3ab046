package client

import (
	"context"
	"strings"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
)

// A filteredConn passes incoming frames through a function, which may change them, or return false to
// lose them.
type filteredConn struct {
	transport.Conn
	pass func(*frame.Brep) bool
}

func (c filteredConn) Read() (transport.Kind, []byte, error) {
	for {
		kind, b, err := c.Conn.Read()
		f, malformed := frame.DecodeBrep(b)
		if err != nil || malformed != nil {
			return kind, b, err
		}
		if c.pass(&f) {
			return kind, f.Append(nil), nil
		}
	}
}

func filterIncoming(pass func(*frame.Brep) bool) func(*Config) {
	return func(c *Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := dial(ctx)
			if err != nil {
				return nil, err
			}
			return filteredConn{conn, pass}, nil
		}
	}
}

// ignoreSignals makes a member keep its keys when it is removed, as a released or hostile one does.
var ignoreSignals = filterIncoming(func(f *frame.Brep) bool {
	return f.Type != frame.TypeSealed || !strings.HasPrefix(string(f.ID[:]), "grup")
})

func allOf(options ...func(*Config)) func(*Config) {
	return func(c *Config) {
		for _, set := range options {
			set(c)
		}
	}
}
