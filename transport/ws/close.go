package ws

import (
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

func (c *conn) Close(code uint16, reason string) error {
	payload := closePayload(code, reason)
	said, err := parseClose(payload)
	if err != nil { // no code that may travel
		said, payload = &transport.CloseError{Code: transport.CloseInternal}, closePayload(transport.CloseInternal, "")
	}
	c.end(said, payload)
	return nil
}

// end ends the connection, which it may have already, and returns what Read
// returns from then on. If err is a *transport.CloseError the peer gets a close
// frame with that payload, unless a message is half written.
func (c *conn) end(err error, payload []byte) error {
	defer c.alive.Stop()
	if _, tell := err.(*transport.CloseError); tell {
		return c.End(err, func(out stream.Outlet) error { return c.w.writeClose(out, payload) })
	}
	return c.End(err, nil)
}
