package delivery

import (
	"bytes"
	"context"
	"sync"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/putretry"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

// replacer is relay.Replacer.
type replacer interface {
	Replaces(ctx context.Context, state inbox.State, newer, stored []byte) bool
}

// A replacementFilter is a replacer that chooses which duplicates it is offered. Others get those with StoreFirst.
type replacementFilter interface {
	MayReplace(data []byte) bool
}

// The duplicates of one recipient that wait for the replacer are limited to about 64 MiB and
// 4,096 messages.
const (
	maxDuplicateBytes = 64 << 20
	duplicateOverhead = 16 << 10
)

// storeFor returns the store into which m is put: s, which also replaces a duplicate if the realm's replacer may want
// that. delayed, if not nil, is called before m is put a second time, when later messages may have overtaken it.
func (rc *recipient) storeFor(m *msg.Message, s putretry.Store, delayed func()) putretry.Store {
	judge, ok := rc.router.config.Extension(rc.addr.Realm).(replacer)
	if !ok {
		return s
	}
	offered := m.StoreFirst
	if filter, ok := judge.(replacementFilter); ok {
		offered = filter.MayReplace(m.Data)
	}
	if !offered {
		return s
	}
	return &replacingStore{recipient: rc, inner: s, judge: judge, delayed: delayed}
}

// A replacingStore offers duplicates to a replacer.
type replacingStore struct {
	recipient *recipient
	inner     putretry.Store
	judge     replacer
	delayed   func()
}

// spareCopies holds values of type *bytes.Buffer. Every put needs a copy of its message, although few are duplicates.
var spareCopies = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (s *replacingStore) Put(ctx context.Context, e *inbox.Entry, quota inbox.Quota, done func(inbox.Result)) {
	saved := spareCopies.Get().(*bytes.Buffer)
	saved.Reset()
	saved.WriteString(e.From.Name)
	saved.Write(e.Data)
	header := *e // its name and data are only good for their lengths once Put has returned
	s.inner.Put(ctx, e, quota, func(result inbox.Result) {
		defer spareCopies.Put(saved)
		if !result.Repeat {
			done(result)
			return
		}
		newer := header
		// The message has had its turn, and must not be refused once the old entry is gone.
		newer.Turn, newer.After = nil, nil
		newer.From.Name = string(saved.Next(len(header.From.Name)))
		newer.Data = bytes.Clone(saved.Bytes())
		s.recipient.router.CountDisplaced(result, newer.ID)
		s.offer(&newer, result.Seq, quota, done)
	})
}

// offer puts newer in place of the entry numbered seq, if the replacer agrees. It does not block.
func (s *replacingStore) offer(newer *inbox.Entry, seq uint64, quota inbox.Quota, done func(inbox.Result)) {
	config := &s.recipient.router.config
	err := s.recipient.duplicates.run(config.Tasks, len(newer.Data)+duplicateOverhead, func() {
		switch gone, err := removeReplaced(config, s.judge, newer, seq); {
		case err != nil:
			done(inbox.Result{Err: err})
		case gone:
			s.recipient.router.Removed(newer.To, seq)
			if s.delayed != nil {
				s.delayed()
			}
			config.Inbox.Put(config.Context, newer, quota, done)
		default:
			done(inbox.Result{Seq: seq, Repeat: true})
		}
	})
	if err != nil {
		done(inbox.Result{Err: err})
	}
}

// removeReplaced deletes the entry numbered seq if newer replaces it, and reports whether the entry is
// gone. Its recipient may also have discarded it meanwhile, and newer is then no longer a duplicate.
func removeReplaced(c *Config, judge replacer, newer *inbox.Entry, seq uint64) (gone bool, err error) {
	for stored, err := range c.Inbox.Entries(c.Context, newer.To, seq) {
		if err == nil && stored.Seq != seq {
			break
		}
		if err != nil || !judge.Replaces(c.Context, c.State, newer.Data, stored.Data) {
			return false, err
		}
		n, err := c.Inbox.Delete(c.Context, newer.To, seq)
		c.Ledger.Move(ledger.Stored, ledger.DroppedDuplicate, n)
		return true, err
	}
	return true, nil
}

// A duplicateQueue orders the duplicates that wait for the replacer. It is safe for concurrent use.
type duplicateQueue struct {
	mu    sync.Mutex
	last  chan struct{} // closed when the newest one is done
	bytes int
}

// run calls f on a new goroutine, after the functions that were queued before it.
func (q *duplicateQueue) run(group *tasks.Group, size int, f func()) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes > maxDuplicateBytes {
		return inbox.ErrSenderQuota
	}
	if !group.Begin() {
		return inbox.ErrClosed
	}
	before, finished := q.last, make(chan struct{})
	q.last = finished
	q.bytes += size
	go func() {
		defer group.End()
		defer close(finished)
		if before != nil {
			<-before
		}
		f()
		q.mu.Lock()
		defer q.mu.Unlock()
		q.bytes -= size
	}()
	return nil
}
