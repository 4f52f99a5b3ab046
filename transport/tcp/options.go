package tcp

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/sotto-relay/sotto/internal/defaults"
)

// A Key is a key for the Value method of a connection.
type Key uint8

// TLSKey gives a connection over TLS its *tls.ConnectionState.
const TLSKey Key = 0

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
}

func (o ConnOptions) withDefaults() ConnOptions {
	defaults.Fill(&o.Limit, 4<<20+120)
	defaults.Fill(&o.MessageTimeout, 10*time.Second)
	return o
}

// Options are for a listener. The zero value is without TLS.
type Options struct {
	ConnOptions

	// TLS, if not nil, turns on TLS for every connection. Accept returns a connection after its TLS
	// handshake. Handshakes run concurrently, so a slow client delays no other.
	TLS *tls.Config

	// HandshakeTimeout is how long a TLS handshake may take (10 s), and Handshakes is how many may run at
	// a time (1,024). Beyond that number, a new handshake closes the oldest.
	HandshakeTimeout time.Duration
	Handshakes       int

	// Refused, if not nil, is called for each connection whose TLS handshake fails. It may be called
	// concurrently.
	Refused func(peer net.Addr, err error)
}

// DialOptions are for a Dialer.
type DialOptions struct {
	ConnOptions

	// TLS, if not nil, turns on TLS. Its ServerName defaults to the host of the address.
	TLS *tls.Config

	// Dial opens the network connection; nil means a net.Dialer. It receives the unresolved host name, so
	// it can decide which IP addresses to allow.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}
