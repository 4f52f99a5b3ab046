package udp

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/internal/defaults"
)

// maxDatagram is the default for MaxDatagram and Limit.
const maxDatagram = 16_384

// maxRate is one datagram per nanosecond, the resolution of a bucket.
const maxRate = int(time.Second)

// Options configures a [Listener]. Demux is required; other zero fields mean their defaults.
type Options struct {
	// Demux classifies a datagram. If open is true, the datagram may start a session. Otherwise
	// name and token, if present, identify its session; they may alias datagram.
	//
	// Demux is called concurrently, with untrusted input of 1 to 65,535 bytes. It must be fast
	// and must not retain datagram.
	Demux func(datagram []byte) (open bool, name, token []byte)

	// Answer, if not nil, returns the reply to a datagram that opens no session and has neither
	// name nor token, or nil for no reply. The rules for Demux apply to it too. Replies of more
	// than three times the size of the datagram are dropped.
	Answer func(datagram []byte) []byte

	// MaxDatagram is the maximum size of a received message in bytes, and both the initial and
	// the highest read limit of a session. A larger datagram cannot open a session; in an
	// existing one, Read reports it as transport.ErrTooLarge. The default is 16,384.
	MaxDatagram int

	// IdleTimeout ends a session that has received nothing for this long. The default is 5
	// minutes.
	IdleTimeout time.Duration

	// SourceRate is the number of datagrams accepted per second, and in a burst, from one IPv4
	// address or IPv6 /64. It is applied before Demux. PaceRate is the number sent per second
	// to one session. Both default to 50; a million is in effect unlimited.
	SourceRate int
	PaceRate   int

	// Trusted lists networks whose source addresses cannot be forged. Peers in them count as
	// proven without returning a token, so the amplification limit does not apply to them.
	Trusted []netip.Prefix

	// TrustedProxies lists the proxies that forward each client's datagrams from a port of its
	// own. SourceRate and a relay's limits count each such port as a source, and a session that
	// moves to another one is unproven, as it is at another address.
	TrustedProxies []netip.Prefix

	// Backlog is the number of sessions that may wait for Accept. While it is reached, no new
	// sessions are opened. The default is 128.
	Backlog int

	// QueueBytes is the size of a session's receive queue. Each datagram counts as its size
	// plus 64 bytes. The default is 64 KiB; there is always room for one datagram of
	// MaxDatagram bytes.
	QueueBytes int
}

func (o Options) withDefaults() Options {
	defaults.Fill(&o.MaxDatagram, maxDatagram)
	defaults.Fill(&o.IdleTimeout, 5*time.Minute)
	defaults.Fill(&o.SourceRate, 50)
	defaults.Fill(&o.PaceRate, 50)
	defaults.Fill(&o.Backlog, 128)
	defaults.Fill(&o.QueueBytes, 64<<10)
	o.SourceRate, o.PaceRate = min(o.SourceRate, maxRate), min(o.PaceRate, maxRate)
	o.QueueBytes = max(o.QueueBytes, o.MaxDatagram+overhead)
	return o
}

// DialOptions configures a [Dialer].
type DialOptions struct {
	// Limit is the initial read limit in bytes. The default is 16,384.
	Limit int

	// Dial opens the datagram socket. If it is nil, a net.Dialer is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}
