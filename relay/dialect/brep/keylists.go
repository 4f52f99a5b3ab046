package brep

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// A keyLists holds a list of senders for each recipient. The lists are kept in the state store, and
// all of them in memory, where every message looks:
//
//	key     the owner of the list 32 ‖ the sender 32
//	value   since when: u64 big-endian, seconds since 1970
//
// The methods may be called concurrently, but one owner's list is changed by one caller at a time.
type keyLists struct {
	bucket      string
	maxOne      int   // entries in one list
	maxAll      int   // maxAll limits the entries of all lists together.
	errListFull error // errListFull refuses an entry beyond maxOne.

	share fairshare.Guard
	count atomic.Int64 // count is the number of all entries. While it is zero, nobody takes the lock.

	mu  sync.RWMutex
	all map[listing]struct{}
	per map[crypto.PublicKey]int // the length of each list
}

// A listing is one entry of a list.
type listing struct{ owner, sender crypto.PublicKey }

func (x *listing) stateKey() string { return string(x.owner[:]) + string(x.sender[:]) }

func parseListing(stateKey string) (x listing, ok bool) {
	if len(stateKey) != len(x.owner)+len(x.sender) {
		return x, false
	}
	copy(x.sender[:], stateKey[copy(x.owner[:], stateKey):])
	return x, true
}

// has reports whether a sender is in the list of an owner.
func (l *keyLists) has(owner, sender crypto.PublicKey) bool {
	if l.count.Load() == 0 {
		return false
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, ok := l.all[listing{owner, sender}]
	return ok
}

// length returns the length of an owner's list.
func (l *keyLists) length(owner crypto.PublicKey) int {
	if l.count.Load() == 0 {
		return 0
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.per[owner]
}

// add adds an entry, if the limits and the share of the session's source allow it.
func (l *keyLists) add(ctx context.Context, c *peerConn, x listing) error {
	switch total := int(l.count.Load()); {
	case l.has(x.owner, x.sender): // write it all the same: its deletion may be on the way from another node
	case l.length(x.owner) >= l.maxOne:
		return l.errListFull
	case total >= l.maxAll, !c.mayAdd(&l.share, total, l.maxAll, len(x.stateKey())):
		return errTableFull
	}
	return l.write(ctx, c.port.State(), x)
}

// write stores an entry without looking at the limits.
func (l *keyLists) write(ctx context.Context, state relay.State, x listing) error {
	return mirror.Write(ctx, state, l.bucket, inbox.Item{Key: x.stateKey(), Value: encodeTime(time.Now())}, l.apply)
}

func (l *keyLists) remove(ctx context.Context, state relay.State, x listing) error {
	return mirror.Write(ctx, state, l.bucket, inbox.Item{Key: x.stateKey()}, l.apply)
}

// clear removes the list of an owner.
func (l *keyLists) clear(ctx context.Context, state relay.State, owner crypto.PublicKey) error {
	for it, err := range state.Range(ctx, l.bucket, string(owner[:])) {
		if err != nil {
			return err
		}
		x, ok := parseListing(it.Key)
		if !ok || !strings.HasPrefix(it.Key, string(owner[:])) {
			break
		}
		if err := l.remove(ctx, state, x); err != nil {
			return err
		}
	}
	return nil
}

// insert adds an entry in memory.
func (l *keyLists) insert(x listing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.all[x]; known {
		return
	}
	if l.all == nil {
		l.all, l.per = make(map[listing]struct{}), make(map[crypto.PublicKey]int)
	}
	l.all[x] = struct{}{}
	l.per[x.owner]++
	l.count.Add(1)
}

// forget removes an entry from memory.
func (l *keyLists) forget(x listing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.all[x]; !known {
		return
	}
	delete(l.all, x)
	if l.per[x.owner]--; l.per[x.owner] == 0 {
		delete(l.per, x.owner)
	}
	l.count.Add(-1)
}
