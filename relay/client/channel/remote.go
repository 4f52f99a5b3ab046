package channel

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

const (
	quietTime     = 5 * time.Second // A remote gets a PING after this long without a record from it.
	overdueTime   = 3 * time.Second // overdueTime is the wait after that PING, and between the queries that follow.
	replacedTime  = time.Second     // replacedTime is the time between queries, once one has shown that the remote is gone.
	queryInterval = 200 * time.Millisecond
)

type remoteID struct {
	peer     crypto.PublicKey
	endpoint [16]byte
}

// A remote watches the process at the other end of some channels. While they are all quiet it sends PING
// on one of them, so the cost does not grow with their number. It calls channels only without its lock.
type remote struct {
	id remoteID

	mu       sync.Mutex
	channels map[*Channel]struct{}
	heard    time.Time // when the latest record came, on any channel
	replaced bool      // a listener has since declared one of the channels gone
	timer    *time.Timer
}

// remotes holds the remotes of a table's channels.
type remotes struct {
	mu   sync.Mutex
	byID map[remoteID]*remote
}

func (s *remotes) join(id remoteID, c *Channel) *remote {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byID[id]
	if r == nil {
		r = &remote{id: id, channels: make(map[*Channel]struct{})}
		s.byID[id] = r
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer == nil {
		r.timer = time.AfterFunc(quietTime, r.check)
	}
	r.channels[c], r.heard = struct{}{}, time.Now()
	return r
}

func (s *remotes) leave(r *remote, c *Channel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.channels, c); len(r.channels) == 0 {
		r.timer.Stop()
		delete(s.byID, r.id)
	}
}

// channels returns the open channels of a remote.
func (s *remotes) channels(id remoteID) []*Channel {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byID[id]
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.channels))
}

func (r *remote) hear(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.heard, r.replaced = now, false
}

func (r *remote) silence() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.heard)
}

// markReplaced makes all channels ask whether they are gone too.
func (r *remote) markReplaced() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.replaced {
		r.replaced = true
		r.timer.Reset(0)
	}
}

func (r *remote) check() {
	channels, query := r.due()
	for _, c := range channels {
		c.checkPeer(query)
	}
}

// due returns the channels that should send PING now, and whether QUERY too. It sets the timer.
func (r *remote) due() (channels []*Channel, query bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	silence := time.Since(r.heard)
	for c := range r.channels { // any one will do
		switch {
		case r.replaced:
			r.timer.Reset(replacedTime)
			return slices.Collect(maps.Keys(r.channels)), true
		case silence < quietTime:
			r.timer.Reset(quietTime - silence)
			return nil, false
		}
		r.timer.Reset(overdueTime)
		return []*Channel{c}, silence >= quietTime+overdueTime
	}
	return nil, false
}
