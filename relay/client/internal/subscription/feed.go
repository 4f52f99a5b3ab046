package subscription

import (
	"bytes"
	"context"
	"errors"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// ErrUnsealed is the reason for dropping an empty message in a room that has an Opener.
var ErrUnsealed = errors.New("client: the publication is not sealed for this group")

// A Publication is client.Publication.
type Publication struct {
	Gap      bool
	Topic    string
	From     crypto.PublicKey
	ID       [16]byte
	Data     []byte
	Retained bool
}

// ErrMissed is the error of an Opener for a publication that was meant for the application, but cannot be opened. The
// application gets a gap instead of the publication.
var ErrMissed = errors.New("client: a member has sealed the publication with a key of the group that this Client lacks")

// An Opener reads publications whose content, and possibly name, is hidden from relays. It must be
// safe for concurrent use.
type Opener interface {
	// Name returns the key that the relay sees in place of the given one.
	Name(Key) (Key, error)

	// FormerNames returns other keys under which publishers that are out of date may write.
	FormerNames(Key) []Key

	// Paused reports whether publications must stay in the buffer for now. Set.Wake follows the pause.
	Paused() bool

	// Late returns a function that reports whether data needs a key that has not arrived by now.
	Late() func(data []byte) bool

	// Err returns why nothing can be opened any more, or nil.
	Err() error

	// Open decrypts a verified publication in place. An error drops it. A publication without data
	// is not sealed: it clears a retained value.
	Open(*Publication) error
}

// The buffer has room for the retained values of many topics, which arrive faster than they are
// verified.
const (
	feedBytes    = 16 << 20
	feedOverhead = 256 // counted for each publication
)

// A Feed buffers what arrives for one subscription, room or watch. Adding to it never blocks: on
// overflow, the oldest publications are replaced by a gap. It is safe for concurrent use.
type Feed struct {
	requested Key // requested is the key that the application asked for.
	maxQueued int
	opener    Opener // may be nil
	spare     bool   // see Set.SubscribeSpare
	count     *counters
	present   presenceSet

	// Guarded by Set.mu.
	key    Key           // key is the key as the relay sees it.
	former []Key         // see Set.former
	call   *request.Call // the first request, which Unsubscribe can withdraw; may be nil
	alone  bool          // no other feed had the same key when that request was made
	outage retry.Outage  // outage tracks the attempts to restore the subscription.

	more    chan struct{} // more has a capacity of one. It is signaled when take may have something.
	settled chan struct{} // closed at the relay's first answer, or at the end
	done    chan struct{} // closed at the end

	mu        sync.Mutex
	queue     []*arrival
	bytes     int
	late      lateQueue
	ahead     lookahead
	values    knownValues
	live      bool // the relay has confirmed it in this session
	confirmed bool // confirmed is set if the relay has confirmed it in any session.
	members   int  // members is the number of members, if this is a room.
	err       error
}

func newFeed(key Key, maxQueued int, opener Opener, count *counters) *Feed {
	return &Feed{
		requested: key, key: key, maxQueued: maxQueued, opener: opener, count: count,
		more: make(chan struct{}, 1), settled: make(chan struct{}), done: make(chan struct{}),
		present: presenceSet{changed: make(chan struct{}, 1)},
	}
}

// currentKey returns the key to request from the relay now.
func (f *Feed) currentKey() (Key, error) {
	if f.opener == nil {
		return f.requested, nil
	}
	return f.opener.Name(f.requested)
}

// start handles the relay's confirmation. Each but the first adds a gap.
func (f *Feed) start(members int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil || f.live {
		return
	}
	if f.confirmed {
		f.add(new(arrival))
	} else {
		close(f.settled)
	}
	f.live, f.confirmed, f.members = true, true, members
	f.values.reset()
}

// Members returns the number of members of a room.
func (f *Feed) Members() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members
}

// applyRoster applies the relay's notice about a room.
func (f *Feed) applyRoster(r *frame.Roster) {
	f.mu.Lock()
	f.members = r.Members
	f.mu.Unlock()
	f.present.applyRoster(r)
}

// pause ignores publications until the next start.
func (f *Feed) pause() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.live = false
}

// push adds a publication.
func (f *Feed) push(b *frame.Brep) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.live || !f.values.admit(b) {
		return
	}
	f.count.queued.Add(1)
	own := &arrival{Brep: *b}
	own.Payload = bytes.Clone(b.Payload)
	f.add(own)
}

// gap adds a gap that the relay has reported.
func (f *Feed) gap() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.live {
		f.add(new(arrival))
	}
}

// add adds a publication or a gap. The caller holds mu.
func (f *Feed) add(b *arrival) {
	last := len(f.queue) - 1
	if b.Type == 0 && last >= 0 && f.queue[last].Type == 0 {
		return // adjacent gaps are merged
	}
	f.queue = append(f.queue, b)
	f.bytes += feedSize(b)
	for len(f.queue) > f.maxQueued || f.bytes > feedBytes {
		f.dropOldest()
	}
	chans.Signal(f.more)
}

func feedSize(b *arrival) int {
	if b.Type == 0 {
		return 0
	}
	return len(b.Payload) + feedOverhead
}

// dropOldest replaces the oldest publication with a gap. The caller holds mu.
func (f *Feed) dropOldest() {
	if f.queue[0].Type == 0 {
		f.queue = f.queue[1:]
	}
	f.bytes -= feedSize(f.queue[0])
	f.values.drop(&f.queue[0].Brep)
	f.queue[0] = new(arrival)
	f.count.missed.Add(1)
	if len(f.queue) > 1 && f.queue[1].Type == 0 {
		f.queue = f.queue[1:]
	}
}

// take waits for the oldest publication or gap. After the end, it fails once the queue is empty.
func (f *Feed) take(ctx context.Context) (*arrival, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	for {
		b, ok, err := f.pop()
		if ok || err != nil {
			return b, err
		}
		select {
		case <-f.more:
		case <-f.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (f *Feed) pop() (b *arrival, ok bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.opener != nil && len(f.queue)+len(f.late.held) > 0 && f.opener.Paused() {
		return nil, false, f.err
	}
	isLate := f.lateTest()
	b, ok = f.late.release(isLate)
	for !ok && len(f.queue) > 0 {
		b = f.queue[0]
		f.bytes -= feedSize(b)
		f.queue[0] = nil
		f.queue = f.queue[1:]
		f.ahead.assigned = max(f.ahead.assigned-1, 0)
		if ok = !needsKey(b, isLate); !ok {
			f.hold(b)
		}
	}
	if len(f.queue) == 0 {
		f.values.requestDropped()
	}
	if !ok {
		return nil, false, f.err
	}
	f.verifyAhead()
	if len(f.queue)+len(f.late.held) > 0 {
		chans.Signal(f.more) // Wake another goroutine that may be waiting.
	}
	return b, true, nil
}

// Next waits for the next gap or valid publication. It reports invalid ones to dropped.
func (f *Feed) Next(ctx context.Context, dropped func(from crypto.PublicKey, why error)) (*Publication, error) {
	for {
		b, err := f.take(ctx)
		switch {
		case err != nil:
			return nil, err
		case b.Type == 0:
			return &Publication{Gap: true}, nil
		}
		p, err := f.open(b)
		if err == nil {
			return p, nil
		}
		dropped(b.Sender, err)
		if errors.Is(err, ErrMissed) {
			return &Publication{Gap: true}, nil
		}
	}
}

// open checks and opens a publication. It runs on the consumer's goroutine, so that a flood of
// publications does not delay letters.
func (f *Feed) open(b *arrival) (*Publication, error) {
	if err := b.verify(f.requested.FrameType()); err != nil {
		return nil, err
	}
	d, err := frame.DecodePublication(b.Payload)
	if err != nil {
		return nil, err
	}
	p := &Publication{
		Topic: string(d.Name), From: b.Sender, ID: b.ID, Data: d.Content,
		Retained: b.Flags&frame.FlagRetain != 0,
	}
	if f.opener != nil {
		if len(p.Data) == 0 && f.requested.Kind != Topic {
			return nil, ErrUnsealed // a room has no retained value to clear
		}
		if err := f.opener.Open(p); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// end ends the feed, and optionally discards its buffer. Only the first call counts.
func (f *Feed) end(err error, discard bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return
	}
	f.err, f.live = err, false
	if discard {
		f.queue, f.bytes = nil, 0
	}
	f.values.reset()
	for len(f.late.held) > 0 {
		f.late.remove(0)
	}
	if !f.confirmed {
		close(f.settled)
	}
	close(f.done)
}

// refusal returns why a settled feed was never confirmed, or nil if it was.
func (f *Feed) refusal() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.confirmed {
		return nil
	}
	return f.err
}

// Err returns why the Feed has ended, or nil.
func (f *Feed) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}
