package push

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// lookupTime is how long one read of a message serves the pushes of all its subscribers.
const lookupTime = 100 * time.Millisecond

// A finding is what has become of a message since it was stored.
type finding struct {
	frame     []byte // nil if it is gone, or larger than MaxFrame
	isMissing bool   // it has been read, erased or trimmed, or has expired
	isDeleted bool   // it is an entry that a deletion has replaced
}

// remaining returns how many of count messages, which end with m, are still worth a push.
func (f finding) remaining(m *Message, count int) int {
	switch {
	case f.isDeleted:
		return count - 1
	case !f.isMissing:
		return count
	case m.Log != nil && logs.ID(m.Log).Kind() == logs.KindDocument: // a snapshot now has the changes
		return count
	}
	return 0 // the earlier ones have gone first
}

// A finder reads messages from the store just before they are pushed. Waiting messages therefore need no memory for their
// frames, and what has been deleted meanwhile is not pushed. It is safe for concurrent use.
type finder struct {
	read func(ctx context.Context, to Key, m *Message) (*inbox.Entry, error)

	mu     sync.Mutex
	recent map[position]*lookup
}

type position struct {
	inbox Key // a recipient or a log
	isLog bool
	seq   uint64
}

type lookup struct {
	done chan struct{}
	finding
	err error
}

func (f *finder) find(ctx context.Context, to Key, m *Message) (finding, error) {
	at := position{inbox: to, seq: m.Seq}
	if m.Log != nil {
		at = position{inbox: Key(m.Log), isLog: true, seq: m.Seq}
	}
	l, isNew := f.join(at)
	if !isNew {
		<-l.done
		return l.finding, l.err
	}
	defer close(l.done)
	e, err := f.read(ctx, to, m)
	switch {
	case err != nil:
		l.err = err
	case e == nil:
		l.isMissing = true
	case m.Log != nil && e.Flags&logs.FlagDeletion != 0:
		l.isDeleted = true
	case len(e.Data) <= MaxFrame:
		l.frame = e.Data
	}
	return l.finding, l.err
}

// join returns the lookup for a position. If that is new, the caller must complete it.
func (f *finder) join(at position) (l *lookup, isNew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.recent[at]; l != nil {
		return l, false
	}
	l = &lookup{done: make(chan struct{})}
	f.recent[at] = l
	time.AfterFunc(lookupTime, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.recent, at)
	})
	return l, true
}
