package ws

import (
	"time"

	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/internal/httpconn"
)

// A Key is a key for the Value method of a connection.
type Key = httpconn.Key

const (
	// RequestKey gives a server's connection the *http.Request that it began
	// with, without body, context and TLS state. It must not be changed.
	RequestKey = httpconn.RequestKey
	// TLSKey gives a connection over TLS its *tls.ConnectionState.
	TLSKey = httpconn.TLSKey
	// SubprotocolKey gives the subprotocol that was agreed on, a string, or nil.
	SubprotocolKey = httpconn.SubprotocolKey
)

// ConnOptions are the settings common to servers and clients. A zero field selects the default, which
// is given in parentheses.
type ConnOptions struct {
	// Limit is the read limit that a connection starts with, in bytes
	// (4 MiB + 120).
	Limit int

	// MessageTimeout is how long Read waits for the rest of a message (10 s). Every KiB
	// received adds a second, and up to a minute can be saved up. So a message of any size
	// arrives as long as the peer averages 1 KiB/s.
	MessageTimeout time.Duration

	// SlowBytes limits the total received size of the unfinished messages that have taken
	// longer than MessageTimeout, over all connections that share these options (256 MiB, or a
	// quarter of GOMEMLIMIT if that is less). The first 64 KiB of each are exempt. The
	// connection that exceeds it is closed with code 1013. A relay.Server replaces the default
	// with its own Limits.TransitBytes.
	SlowBytes int64

	// PingInterval is the time between pings that are sent (30 s).
	PingInterval time.Duration

	// IdleTimeout is how long Read may wait without receiving a byte before the connection
	// is closed (75 s). Pings and pongs count. A client that sends no pings of its own, such
	// as a browser, is silent while it downloads. So a server waits that long again for every
	// 64 KiB ahead of its first unanswered ping, up to 24 times in all, and adds pings to its data.
	IdleTimeout time.Duration
}

func (o ConnOptions) withDefaults() ConnOptions {
	defaults.Fill(&o.Limit, 4<<20+120)
	defaults.Fill(&o.MessageTimeout, 10*time.Second)
	defaults.Fill(&o.PingInterval, 30*time.Second)
	defaults.Fill(&o.IdleTimeout, 75*time.Second)
	return o
}
