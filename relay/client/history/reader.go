package history

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

const maxStalls = 64 // replies in a row

var (
	errStopped = errors.New("the loop has ended")
	errStalled = errors.New("history: the relay keeps replying without getting further in the log")
)

// Read yields the entries after a cursor, and then new ones as they are stored, across reconnects. Between
// entries with Gap set, each arrives once and in its writer's order. Invalid entries are dropped, and
// reported to the client's Trace.Dropped. When the reader has caught up, at first and after a reconnect,
// it gets an entry with CaughtUp set, which has no items if nothing was new. By then it has also got the
// entries that Open found unsent in the Store.
//
// The sequence ends with an error: that of ctx or the client, a refusal, client.ErrRemoved,
// client.ErrNoGroupKey, or one that says that the relay goes on without sending anything new. A temporary
// failure of the relay ends it only after client.Config.RetryTimeout.
//
// If the group has moved, it ends with a [*client.MovedError] after all entries, including the one with CaughtUp.
func (l *Log) Read(ctx context.Context, from Cursor) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		err := l.check(from)
		if err == nil {
			r := &reader{log: l, sequencer: newSequencer(l.id, from), yield: yield, skipped: walk{limits: l.limits}}
			err = l.reading(ctx, r.readOn)
		}
		if err != errStopped {
			yield(nil, err)
		}
	}
}

// reading calls f with one connection after another, once the entries that Open found unsent have ended.
func (l *Log) reading(ctx context.Context, f func(context.Context, *exchange.Conn) error) error {
	ctx, cancel := l.whileMember(ctx)
	defer cancel(nil)
	select {
	case <-l.writer.resumed:
	case <-ctx.Done():
	}
	err := l.parts.Connections.Retry(ctx, func(conn *exchange.Conn) error { return f(ctx, conn) })
	if errors.Is(err, context.Canceled) && context.Cause(ctx) == client.ErrRemoved {
		return client.ErrRemoved
	}
	return err
}

// whileMember returns a context that also ends when the client leaves the group or learns of its removal.
func (l *Log) whileMember(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	ended := l.parts.Rosters.Ended(l.group.Owner(), l.group.ID())
	go func() {
		select {
		case <-ended:
			cancel(client.ErrRemoved)
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// A consumer takes the replies to a series of READ frames.
type consumer interface {
	anchor() logs.Anchor // anchor returns the entry after which reading continues.
	loseAnchor()         // loseAnchor says that the anchor's entry is gone, so the replies begin with the oldest entry.
	readPage(context.Context, *extension.View, *logs.Reply) error
}

// feed passes the log's pages to c, until there is an error.
func (l *Log) feed(ctx context.Context, conn *exchange.Conn, c consumer) error {
	if _, err := l.view(ctx, conn, nil); err != nil {
		return err
	}
	pages, err := follow(ctx, conn, l.id, c.anchor())
	defer func() { pages.stop(l.id) }()
	var stalls stallCounter
	for repaired := false; err == nil; {
		var page *logs.Reply
		if page, err = pages.next(ctx); err != nil {
			break
		}
		var view *extension.View
		if view, err = l.view(ctx, conn, &page.Roster); err != nil {
			break
		}
		stalls.add(page)
		switch {
		case stalls.count > maxStalls:
			return errStalled
		case page.Code == frame.CodeNotFound && c.anchor() != logs.Anchor{}:
			c.loseAnchor()
		case page.Code == frame.CodeNotInRoom && !repaired: // view has presented the roster
			repaired = true
		case page.Code != 0:
			return refusal(page)
		default:
			repaired = false
			err = c.readPage(ctx, view, page)
		}
		if err == nil && page.Code == 0 {
			err = l.checkMove(ctx, conn, page)
		}
		if err == nil && page.Flags&logs.Last != 0 {
			pages, err = follow(ctx, conn, l.id, c.anchor())
		}
	}
	return err
}

// A stallCounter counts the replies on one connection since the last that got further in the log.
type stallCounter struct {
	highest uint64 // seq
	count   int
}

func (s *stallCounter) add(page *logs.Reply) {
	var seq uint64
	if n := len(page.Entries); n > 0 {
		last := page.Entries[n-1]
		f, _ := frame.DecodeBrep(last.Frame)
		if f.Type != frame.TypeSnapshot { // A snapshot's seq says nothing about the seqs of entries.
			seq = last.Seq
		}
	}
	switch {
	case seq > s.highest:
		s.highest = seq
		s.count = 0
	case len(page.Entries) == 0 && page.Flags&(logs.CaughtUp|logs.Last) == logs.CaughtUp:
		// An idle reader gets any number of these.
	default:
		s.count++
	}
}

// A reader is the state of one call of Read.
type reader struct {
	*sequencer
	log   *Log
	yield func(*Entry, error) bool

	skipped walk // skipped counts the entries since the last one that was certainly new.
	outage  retry.Outage

	caughtUp bool // caughtUp is set once catching up has been reported on this connection.
	wanted   bool // a snapshot is due when the reader has next caught up
	expired  bool // expired says that the next entry must have Expired set.
}

func (r *reader) readOn(ctx context.Context, conn *exchange.Conn) error {
	return r.log.parts.Retry.Do(ctx, &r.outage, conn.Context.Done(), func() error {
		r.caughtUp, r.anyStart = false, false
		return r.log.feed(ctx, conn, r)
	})
}

// readPage yields the entries of a reply, and its flags with the last of them.
func (r *reader) readPage(ctx context.Context, view *extension.View, page *logs.Reply) error {
	r.outage = retry.Outage{}
	var last *Entry
	if len(page.Entries) > 0 {
		r.log.foundEmpty.Store(false)
	}
	if page.Flags&logs.Outlived != 0 {
		r.expired = true
	}
	o := &opener{log: r.log.id, view: view}
	for _, stored := range verifyAll(page.Entries) {
		var e *Entry
		var err, endless error
		if stored.Type == frame.TypeSnapshot && r.cursor.anchor == (logs.Anchor{}) {
			e, err = r.takeSnapshot(o, &stored)
			endless = r.skipped.count(stored.size)
		} else {
			record := o.record(&stored)
			e, err = r.take(record), record.err
			if e != nil && !r.gap {
				r.skipped = walk{limits: r.log.limits}
			} else {
				endless = r.skipped.pass(record)
			}
		}
		if endless != nil {
			return cmp.Or(r.emit(last), endless)
		}
		if err != nil {
			r.log.parts.Drop(stored.Sender, err)
		}
		if e == nil {
			continue
		}
		err = r.emit(last)
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		last = r.finish(e)
	}
	if page.Flags&logs.CaughtUp != 0 {
		if page.Flags&logs.SnapshotWanted != 0 && r.log.id.Kind() == logs.KindDocument && !r.wanted && !r.log.isReader(view) {
			r.wanted = true
			// A snapshot expires with its anchor. The new one arrives in a later page.
			if time.Since(r.latest).Abs() > 24*time.Hour && r.log.Append(ctx) == nil {
				return r.emit(last)
			}
		}
		if gap := r.gap || r.lost; gap || last == nil && (!r.caughtUp || r.wanted) {
			if err := r.emit(last); err != nil {
				return err
			}
			last = &Entry{Gap: gap}
		}
		if last != nil {
			last.CaughtUp, last.cursor = true, r.cursor
			last.SnapshotWanted = r.wanted && r.cursor.anchor != logs.Anchor{}
		}
		r.caughtUp, r.anyStart, r.gap, r.lost, r.wanted = true, true, false, false, false
	}
	return r.emit(last)
}

func (r *reader) emit(e *Entry) error {
	if e == nil {
		return nil
	}
	e.Expired = r.expired
	r.expired = false
	if !r.yield(e, nil) {
		return errStopped
	}
	return nil
}

// takeSnapshot is take for a snapshot. The error says why that is invalid.
func (r *reader) takeSnapshot(o *opener, f *storedFrame) (*Entry, error) {
	r.lost = false
	header, body, _, err := o.open(f)
	if err == nil {
		made, at, state, invalid := decodeSnapshot(body)
		if invalid == nil && at.anchor == header.Anchor && at.log == r.cursor.log {
			r.gap, r.cursor, r.reread = r.gap || !at.includes(r.cursor.progress), at, reread{}
			former := !o.view.IsWriter(f.Sender)
			return &Entry{From: f.Sender, Time: made, Items: [][]byte{state}, Snapshot: true, Former: former}, nil
		}
		err = errMalformed
	}
	r.gap, r.cursor.anchor, r.cursor.partial = true, header.Anchor, true
	return nil, err
}
