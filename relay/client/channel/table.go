package channel

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

// A channelID identifies a channel in a table.
type channelID struct {
	peer crypto.PublicKey
	id   [16]byte
}

// An entry is a channel, or an attempt to dial one. Only stop may block.
type entry interface {
	receive(f frame.Channel, payload []byte)
	reconnected()
	stop(ctx context.Context, err error)
}

// A tombstone repeats the ABORT of a channel to a peer that has missed it.
type tombstone struct {
	abort    []byte
	answered uint64 // the highest record number that it was sent for
}

// peerCounts counts something per peer, without keeping peers that have none.
type peerCounts map[crypto.PublicKey]int

func (c peerCounts) add(peer crypto.PublicKey, n int) {
	if c[peer] += n; c[peer] == 0 {
		delete(c, peer)
	}
}

// A table holds the channels that share a random endpoint, limits their number, and passes them
// their frames. It calls entries only without its lock.
type table struct {
	endpoint  [16]byte
	endpoints *endpoint.Table
	writer    *writer
	options   Options
	dials     bool // we are the dialer of its channels
	remotes   remotes
	router    *router // nil without Options.Direct

	binding chan struct{} // a lock, held while the endpoint is being bound
	bound   bool          // guarded by binding

	mu         sync.Mutex
	entries    map[channelID]entry
	perPeer    peerCounts
	tombstones *ttlcache.Cache[channelID, *tombstone]
	closed     error
}

func newTable(endpoints *endpoint.Table, w *writer, o Options, dials bool) *table {
	t := &table{
		endpoints: endpoints, writer: w, options: o, dials: dials, binding: make(chan struct{}, 1),
		remotes: remotes{byID: make(map[remoteID]*remote)},
		entries: make(map[channelID]entry), perPeer: make(peerCounts),
		tombstones: ttlcache.New[channelID, *tombstone](2 * o.MaxChannels),
	}
	_, _ = rand.Read(t.endpoint[:]) // never fails
	return t
}

// bind makes sure that the relay carries channels, and sends the frames for the endpoint to r.
func (t *table) bind(ctx context.Context, r endpoint.Receiver) error {
	select {
	case t.binding <- struct{}{}:
		defer func() { <-t.binding }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if t.bound {
		return t.endpoints.Check(ctx)
	}
	if err := t.endpoints.Bind(ctx, t.endpoint, r); err != nil {
		return err
	}
	t.mu.Lock()
	closed := t.closed
	t.mu.Unlock()
	if t.bound = closed == nil; !t.bound {
		t.endpoints.Unbind(t.endpoint)
	}
	return closed
}

// checkRoom returns the error with which put would refuse another channel with peer.
func (t *table) checkRoom(peer crypto.PublicKey) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkRoomLocked(peer)
}

func (t *table) checkRoomLocked(peer crypto.PublicKey) error {
	const remedy = "close some, raise the limit, or set Options.DialWait"
	switch o := &t.options; {
	case t.perPeer[peer] >= o.MaxChannelsPerPeer:
		return fmt.Errorf("%w: Options.MaxChannelsPerPeer allows %d channels with this peer; %s", ErrBusy, o.MaxChannelsPerPeer, remedy)
	case len(t.entries) >= o.MaxChannels:
		return fmt.Errorf("%w: Options.MaxChannels allows %d channels; %s", ErrBusy, o.MaxChannels, remedy)
	}
	return nil
}

// count returns the number of entries.
func (t *table) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.entries)
}

// knows reports whether id belongs to a channel that is open, or that we have recently aborted.
func (t *table) knows(id channelID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries[id] != nil || t.tombstones.Has(id, time.Now())
}

// put adds an entry, or replaces the one with that id.
func (t *table) put(id channelID, e entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed != nil {
		return t.closed
	}
	if t.entries[id] == nil {
		if err := t.checkRoomLocked(id.peer); err != nil {
			return err
		}
		t.perPeer.add(id.peer, 1)
	}
	t.entries[id] = e
	return nil
}

// remove forgets an entry. abort, if not nil, is the payload that tells the peer.
func (t *table) remove(id channelID, abort []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries[id] != nil {
		delete(t.entries, id)
		t.perPeer.add(id.peer, -1)
	}
	if abort != nil {
		t.tombstones.Put(id, &tombstone{abort: abort}, time.Now().Add(t.options.Timeout))
		t.writer.post(abort)
	}
}

// get returns the entry with that id, or nil.
func (t *table) get(id channelID) entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries[id]
}

// deliver passes a frame to its entry, and reports whether there is one.
func (t *table) deliver(sender crypto.PublicKey, f frame.Channel, payload []byte) bool {
	e := t.get(channelID{sender, f.ID})
	if e != nil {
		e.receive(f, payload)
	}
	return e != nil
}

// receive is deliver, but also answers a record of a channel that has ended.
func (t *table) receive(sender crypto.PublicKey, f frame.Channel, payload []byte) {
	if t.deliver(sender, f, payload) || f.Kind != frame.ChannelRecord {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	stone, ok := t.tombstones.Get(channelID{sender, f.ID}, time.Now())
	if !ok {
		bounce := f.Bounce(sender, frame.CodeNotHere)
		t.writer.post(bounce.Append(nil))
	} else if n := protocol.RecordNumber(payload); n > stone.answered {
		stone.answered = n
		t.writer.post(stone.abort)
	}
}

func (t *table) all() []entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.entries))
}

func (t *table) reconnected() {
	for _, e := range t.all() {
		e.reconnected()
	}
}

// close stops all entries with err, and refuses new ones.
func (t *table) close(ctx context.Context, err error) {
	t.mu.Lock()
	t.closed = err
	t.mu.Unlock()
	var wg sync.WaitGroup
	for _, e := range t.all() {
		wg.Go(func() { e.stop(ctx, err) })
	}
	wg.Wait()
	t.endpoints.Unbind(t.endpoint)
}
