package channel

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

const (
	// busyBytes is how much the channels of a route carry before it counts as busy.
	busyBytes = 1 << 20

	// strayRate is how many records of unknown channels a path may have answered in a second. The answers go
	// through the relay, whose connection all peers share.
	strayRate = 5

	// moveTime is ample for a dialer to start using a path that it has selected.
	moveTime = 500 * time.Millisecond
)

// A route implements routing.Route. Unlike a remote, it may outlast its channels. It calls them only without
// its lock.
type route struct {
	routeID
	router *router
	life   context.Context
	end    context.CancelFunc

	// These are guarded by router.mu.
	holds    int // one for each channel and each Hold, and one while it lingers
	channels int
	left     time.Time // when a channel last ended
	linger   *time.Timer

	heard        chan struct{} // heard has a capacity of one.
	busy         chan struct{}
	carried      atomic.Uint64
	acknowledged atomic.Uint64

	mu  sync.Mutex
	way way
}

func (r *route) Peer() crypto.PublicKey             { return r.peer }
func (r *route) Endpoints() (ours, theirs [16]byte) { return r.table.endpoint, r.endpoint }
func (r *route) Context() context.Context           { return r.life }
func (r *route) Hold() bool                         { return r.router.hold(r) }
func (r *route) Release()                           { r.router.release(r) }
func (r *route) Busy() <-chan struct{}              { return r.busy }

// hear notes an authentic record of the given size, which acknowledged some of our data.
func (r *route) hear(size int, acknowledged uint64) {
	r.acknowledged.Add(acknowledged)
	n := uint64(size) + acknowledged
	if total := r.carried.Add(n); total >= busyBytes && total-n < busyBytes {
		close(r.busy)
	}
	chans.Signal(r.heard)
}

// each calls f with the lock of each open channel, and then updates that channel.
func (r *route) each(f func(*Channel)) {
	for _, c := range r.table.remotes.channels(r.remoteID) {
		c.mu.Lock()
		if c.err == nil {
			f(c)
			c.update()
		}
		c.mu.Unlock()
	}
}

func (r *route) Activity() routing.Activity {
	a := routing.Activity{Acknowledged: r.acknowledged.Load()}
	r.each(func(c *Channel) {
		a.Channels++
		a.Unanswered = a.Unanswered || c.stream.Unanswered()
		a.Backlogged = a.Backlogged || c.stream.Backlogged()
	})
	return a
}

func (r *route) Throttle(on bool) { r.each(func(c *Channel) { c.stream.Throttle(on) }) }

func (r *route) Ping() error {
	chans.Poll(r.heard)
	if channels := r.table.remotes.channels(r.remoteID); len(channels) > 0 {
		channels[0].checkPeer(false)
	}
	select {
	case <-r.heard:
		return nil
	case <-r.life.Done():
		return r.life.Err()
	}
}

func (r *route) current() way {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.way
}

// move replaces the way of the channels, if they are on the link from. It reports whether they were.
func (r *route) move(from *directLink, to way) bool {
	r.mu.Lock()
	ok := r.way.link == from
	if ok {
		r.way = to
	}
	r.mu.Unlock()
	r.each((*Channel).followRoute)
	return ok
}

// confirmedThroughRelay notes that the dialer has used the relay for a channel that we accepted at the given
// time. A dialer uses its path while it has one, so it has given up any path that is older than that.
func (r *route) confirmedThroughRelay(accepted time.Time) {
	if link := r.current().link; link != nil && accepted.Sub(link.started) > moveTime {
		link.end(routing.ErrPeerLeft)
	}
}

func (r *route) Fail(err error) bool { return r.move(nil, way{Path: Path{Err: err}}) }

func (r *route) Carry(ctx context.Context, carrier routing.Carrier, started func()) error {
	var running sync.WaitGroup
	defer running.Wait()
	defer carrier.Close()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	link := &directLink{writer: newWriter(), end: end, started: time.Now()}
	if !r.router.addLink(link) {
		return net.ErrClosed
	}
	defer r.router.removeLink(link)
	for moved := false; !moved; {
		older := r.current().link
		if moved = r.move(older, way{Path{Direct: true, Remote: carrier.Remote()}, link}); older != nil {
			older.end(routing.ErrReplaced)
		}
	}
	running.Go(func() {
		link.writer.serve(ctx, &endpoint.Conn{
			Context: ctx, Supported: true, MaxPayload: frame.MaxChannelPayload,
			LetterBytes: func() int { return 0 },
			Send:        func(_ context.Context, payload []byte) error { return carrier.Send(payload) },
		})
		if ctx.Err() == nil { // the Mux is closing; the peer closes in turn when it has read everything
			carrier.CloseWrite()
		}
	})
	running.Go(func() { end(r.read(carrier, link)) })
	running.Go(started)
	<-ctx.Done()
	r.move(link, way{Path: Path{Err: context.Cause(ctx)}})
	return context.Cause(ctx)
}

// read delivers the records that arrive on a carrier, until it fails or something else arrives.
func (r *route) read(carrier routing.Carrier, link *directLink) error {
	us, strays := r.table.endpoints.Identity.Public(), rate.NewLimiter(strayRate, strayRate)
	for {
		payload, err := carrier.Receive()
		if err != nil {
			return err
		}
		f, err := frame.DecodeChannel(payload)
		if err != nil || f.Kind != frame.ChannelRecord || f.Recipient != us || f.To != r.table.endpoint || f.From != r.endpoint {
			return routing.ErrMalformed
		}
		switch c, open := r.table.get(channelID{r.peer, f.ID}).(*Channel); {
		case open:
			c.mu.Lock()
			c.receiveRecord(payload, link)
			c.mu.Unlock()
		case !r.table.dials && r.router.acceptor.confirm(r.peer, f, payload, link):
		case strays.Allow():
			r.table.receive(r.peer, f, payload)
		}
	}
}
