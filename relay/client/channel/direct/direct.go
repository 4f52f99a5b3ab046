package direct

import (
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
)

// Options holds the optional arguments of [New].
type Options struct {
	// Changed, if not nil, is called on both sides when channels have moved to a direct connection, when they
	// have returned to the relay, and when an attempt has failed. While no channel is open, only a new
	// path and the dialer's failed attempts are reported. Changed may be called concurrently. It must return
	// soon, and must not close the Mux or the client.
	Changed func(peer crypto.PublicKey, p channel.Path)
}

// ErrDeclined is the dialer's channel.Path.Err if the peer does not allow a direct connection with us, or
// does not support any. The dialer does not ask again until it has had no channel to that peer for a minute.
var ErrDeclined = errors.New("direct: the peer has not enabled direct connections with this key")

// The other reasons for the relay. Their texts stay the same from one attempt to the next.
var (
	errNotAllowed = errors.New("direct: the function passed to direct.New does not allow this key")
	errProxied    = errors.New("direct: the relay is reached through a proxy or a custom dial function, which a direct connection would bypass")
	errBlocked    = errors.New("direct: the peer has been blocked, so the relay refuses its channels too")
	errLimit      = errors.New("direct: there are too many direct connections or attempts; it will be tried again")
	errPeerLimit  = errors.New("direct: the peer is busy, or is pausing after failed attempts; it will be tried again")
	errNoAnswer   = errors.New("direct: the peer did not answer in time; it will be tried again")
	errSilent     = errors.New("direct: the direct path has stopped answering")
	errBroken     = errors.New("direct: the direct path was closed or reset")
	errSlow       = errors.New("direct: the direct path was less than half as fast as the relay")
	errUnused     = errors.New("direct: the direct path was closed because it was not used")
)

// New returns a value for channel.Options.Direct, which any number of Muxes may share. o may be nil.
//
// allow says which keys may learn our addresses; see [channel.Allow]. A nil function allows none. It is asked
// before each attempt, possibly concurrently. If it refuses a peer that we have dialed, it is asked again at
// doubling intervals.
func New(allow func(crypto.PublicKey) bool, o *Options) *channel.Direct {
	return newOn(systemNetwork{}, allow, o)
}

func newOn(n network, allow func(crypto.PublicKey) bool, o *Options) *channel.Direct {
	if allow == nil {
		allow = channel.Allow()
	}
	changed := func(crypto.PublicKey, channel.Path) {}
	if o != nil && o.Changed != nil {
		changed = o.Changed
	}
	return routing.NewPlugin(func(m routing.Mux) routing.Finder { return newFinder(m, n, allow, changed) })
}
