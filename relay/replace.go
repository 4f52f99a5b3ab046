package relay

import (
	"bytes"
	"context"
	"strings"

	"github.com/sotto-relay/sotto/inbox"
)

// A Replacer decides whether a message with StoreFirst replaces the inbox entry that has the same
// sender and id, given the Data of both. Otherwise the message counts as a duplicate. A dialect
// registers one with [Port.Shared], using the recipient's [Realm] as the key. Replaces is called
// concurrently, and may wait for the state store.
type Replacer interface {
	Replaces(ctx context.Context, state State, newer, stored []byte) bool
}

// The duplicates of one recipient that wait for the Replacer are limited to about 64 MiB and
// 4,096 messages.
const (
	maxDuplicateBytes = 64 << 20
	duplicateOverhead = 16 << 10
)

// A duplicateQueue orders the duplicates that wait for the Replacer. It is guarded by the seat's
// lock.
type duplicateQueue struct {
	last  chan struct{} // closed when the newest one is done
	bytes int
}

// replacing wraps done, the callback of a put of e, so that a duplicate is offered to the Replacer.
func (s *Server) replacing(st *seat, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) func(inbox.Result) {
	shared, _ := s.shared.Load(e.To.Realm)
	replacer, ok := shared.(Replacer)
	if !ok {
		return done
	}
	newer := *e
	newer.Data, newer.From.Name = bytes.Clone(e.Data), strings.Clone(e.From.Name)
	return func(r inbox.Result) {
		if !r.Repeat {
			done(r)
			return
		}
		s.tally(r)
		err := s.queueDuplicate(st, len(newer.Data)+duplicateOverhead, func() {
			switch removed, err := s.removeReplaced(replacer, &newer, r.Seq); {
			case err != nil:
				done(inbox.Result{Err: err})
			case removed:
				s.Inbox.Put(s.ctx, &newer, q, done)
			default:
				done(inbox.Result{Seq: r.Seq, Repeat: true})
			}
		})
		if err != nil {
			done(inbox.Result{Err: err})
		}
	}
}

// queueDuplicate runs f on a new goroutine, after the functions queued for the seat before it.
func (s *Server) queueDuplicate(st *seat, size int, f func()) error {
	if s.add() != nil {
		return inbox.ErrClosed
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	q := &st.duplicates
	if q.bytes > maxDuplicateBytes {
		s.wg.Done()
		return inbox.ErrSenderQuota
	}
	before, finished := q.last, make(chan struct{})
	q.last = finished
	q.bytes += size
	go func() {
		defer s.wg.Done()
		defer close(finished)
		if before != nil {
			<-before
		}
		f()
		st.mu.Lock()
		defer st.mu.Unlock()
		q.bytes -= size
	}()
	return nil
}

// removeReplaced deletes the entry numbered seq if newer replaces it.
func (s *Server) removeReplaced(r Replacer, newer *inbox.Entry, seq uint64) (bool, error) {
	for stored, err := range s.Inbox.Entries(s.ctx, newer.To, seq) {
		if err != nil || stored.Seq != seq || !r.Replaces(s.ctx, s.State, newer.Data, stored.Data) {
			return false, err
		}
		n, err := s.Inbox.Delete(s.ctx, newer.To, seq)
		s.count.stored.Add(-int64(n))
		s.count.dropped[dropRepeat].Add(int64(n))
		return true, err
	}
	return false, nil
}
