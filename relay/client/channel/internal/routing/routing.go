// Package routing joins package channel, which moves records between carriers, to package direct, which
// finds direct ones and decides when to use them (spec direct.md). Package channel does not import package
// direct, so only programs that ask for direct paths link it.
package routing

import (
	"context"
	"errors"
	"net/netip"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// A Plugin makes a Finder for each Mux. It has no exported fields or methods, because it is channel.Direct.
type Plugin struct{ start func(Mux) Finder }

// NewPlugin returns a Plugin that calls start.
func NewPlugin(start func(Mux) Finder) *Plugin { return &Plugin{start} }

// Start returns the Finder for m, or nil if p is nil or the zero value.
func Start(p *Plugin, m Mux) Finder {
	if p == nil || p.start == nil {
		return nil
	}
	return p.start(m)
}

// A Mux is what a Finder needs of a channel.Mux.
type Mux struct {
	Client *client.Client
	Life   context.Context

	// Accepted returns the routes on which peer has dialed a channel that is open, or ended in the last minute.
	Accepted func(peer crypto.PublicKey) []Route
}

// A Finder finds the paths of one Mux. Listen and Dial each get a goroutine, and return soon after Mux.Life
// and their paths have ended.
type Finder interface {
	// Listen answers attempts for the endpoint of the Mux's listeners. It closes ready once dialers can reach
	// it, or it has failed.
	Listen(endpoint [16]byte, ready chan<- struct{})

	// Dial makes attempts for a route that the Mux has dialed, for as long as it lasts.
	Dial(Route)

	// Close is called after the other methods have returned.
	Close()
}

// A Route stands for all channels between two random endpoints. It is safe for concurrent use.
type Route interface {
	Peer() crypto.PublicKey
	Endpoints() (ours, theirs [16]byte)

	// Context is done when the Mux has ended, or when the route has had no channel for a minute and is not held.
	Context() context.Context

	// Hold keeps the route for later channels until Release is called. It fails if the route has ended.
	Hold() bool
	Release()

	// Busy is closed once the channels have carried enough data to make a path worthwhile.
	Busy() <-chan struct{}

	Activity() Activity

	// Throttle makes the open channels send so little that the queues on their way drain, or undoes that.
	// A move to another carrier undoes it too.
	Throttle(on bool)

	// Ping waits until the peer has sent a record, which may be on a later channel. It fails when Context is done.
	Ping() error

	// Fail makes err the reason that Channel.Path gives, unless a path is in use. It reports whether it did.
	Fail(err error) bool

	// Carry moves the channels to c and calls started. When ctx is done, c fails or another call replaces
	// it, Carry moves them back, closes c and returns the cause. The route must be held.
	Carry(ctx context.Context, c Carrier, started func()) error
}

// Activity is the state of a route's channels.
type Activity struct {
	Channels     int
	Acknowledged uint64 // the bytes that we have delivered so far
	Unanswered   bool   // a record is in flight
	Backlogged   bool   // data is waiting, and only the carrier holds it back
}

// A Carrier carries the payloads of channel frames in order. One goroutine sends, and another receives.
type Carrier interface {
	Remote() netip.AddrPort
	Send(payload []byte) error

	// Receive returns a payload, which is valid until the next call. It fails soon after Send has.
	Receive() ([]byte, error)

	CloseWrite()
	Close()
}

// Causes with which Carry returns.
var (
	ErrPeerLeft  = errors.New("direct: the peer found the direct path broken or too slow")
	ErrMalformed = errors.New("direct: the peer sent something invalid")
	ErrReplaced  = errors.New("direct: a newer direct path has replaced this one")
)
