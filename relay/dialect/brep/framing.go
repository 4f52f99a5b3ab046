package brep

import (
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

// Framing returns the framing for stream transports. Frames carry their own length. A stream
// of another protocol is rejected at its first byte.
func (Dialect) Framing() transport.Framing { return brepconn.Framing{} }
