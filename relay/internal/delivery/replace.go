package delivery

import (
	"bytes"
	"context"
	"strings"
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

// The duplicates of one recipient that wait for the replacer are limited to about 64 MiB and
// 4,096 messages.
const (
	maxDuplicateBytes = 64 << 20
	duplicateOverhead = 16 << 10
)

// storeFor returns the store into which m is put: s, which for a message with StoreFirst also replaces duplicates.
func (rc *recipient) storeFor(m *msg.Message, s putretry.Store) putretry.Store {
	if m.StoreFirst {
		return replacingStore{rc, s}
	}
	return s
}

type replacingStore struct {
	recipient *recipient
	inner     putretry.Store
}

func (s replacingStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	s.inner.Put(ctx, e, q, replaceDuplicate(s.recipient, e, q, done))
}

// replaceDuplicate wraps done, the callback of a put of e, so that a duplicate is offered to the
// realm's replacer.
func replaceDuplicate(rc *recipient, e *inbox.Entry, quota inbox.Quota, done func(inbox.Result)) func(inbox.Result) {
	config := &rc.router.config
	judge, ok := config.Extension(e.To.Realm).(replacer)
	if !ok {
		return done
	}
	newer := *e
	newer.Data, newer.From.Name = bytes.Clone(e.Data), strings.Clone(e.From.Name)
	return func(result inbox.Result) {
		if !result.Repeat {
			done(result)
			return
		}
		rc.router.countDisplaced(result)
		err := rc.duplicates.run(config.Tasks, len(newer.Data)+duplicateOverhead, func() {
			switch gone, err := removeReplaced(config, judge, &newer, result.Seq); {
			case err != nil:
				done(inbox.Result{Err: err})
			case gone:
				config.Inbox.Put(config.Context, &newer, quota, done)
			default:
				done(inbox.Result{Seq: result.Seq, Repeat: true})
			}
		})
		if err != nil {
			done(inbox.Result{Err: err})
		}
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
