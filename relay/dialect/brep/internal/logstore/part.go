package logstore

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// splitLifetime is how long a splitRoster is cached. The online members all ask just after a change.
const splitLifetime = time.Minute

// A splitRoster is a stored ROSTER frame that is prepared for reads in the modes logs.Part and logs.Invitation.
type splitRoster struct {
	seq    uint64
	id     [16]byte // id is the ID of the frame.
	sender crypto.PublicKey
	parts  *roster.Parts
}

type splitKey struct {
	roster [16]byte
	seq    uint64
}

// newSplitCache returns a cache that takes at most a 32nd of the memory.
func newSplitCache() *ttlcache.Cache[splitKey, *splitRoster] {
	return ttlcache.New[splitKey, *splitRoster](int(memlimit.Share(32*maxRosterSize, 64)))
}

// split returns the expected roster from the cache, or else the stored one, or nil if there is none.
// Concurrent callers share one call of the store.
func (g *group) split(ctx context.Context, expected *storedRoster) (*splitRoster, error) {
	if err := g.loading.acquire(ctx); err != nil {
		return nil, err
	}
	defer g.loading.release()
	k := g.keeper
	k.mu.Lock()
	s, ok := k.splits.Get(splitKey{expected.ID, expected.seq}, time.Now())
	k.mu.Unlock()
	if ok {
		return s, nil
	}
	e, err := k.store.latest(ctx, g.address.Roster(), 0)
	if e == nil {
		return nil, err
	}
	f, r, err := parseStoredRoster(e)
	if err != nil {
		return nil, err
	}
	s = &splitRoster{e.Seq, f.ID, f.Sender, roster.Split(r)}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.splits.Put(splitKey{r.ID, e.Seq}, s, time.Now().Add(splitLifetime))
	return s, nil
}

func (s *splitRoster) partFor(r *read) logs.Entry {
	f := frame.Brep{Type: frame.TypeRoster, ID: s.id, Sender: s.sender}
	if r.mode == logs.Invitation {
		f.Payload = s.parts.WithoutLogKeys(r.session.key)
	} else {
		f.Payload = s.parts.For(r.session.key, r.after)
	}
	return logs.Entry{Seq: s.seq, Frame: f.Append(nil)}
}
