package history

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

var errStopped = errors.New("the loop has ended")

// Read yields the entries after a cursor, and then new ones as they are stored, across reconnects. Between
// entries with Gap set, each arrives once and in its writer's order. Invalid entries are dropped, and
// reported to the client's Trace.Dropped. When the reader has caught up, at first and after a reconnect,
// it gets an entry with CaughtUp set, which has no items if nothing was new. By then it has also got the
// entries that Open found unsent in the Store.
//
// The sequence ends with an error: that of ctx or the client, a refusal, client.ErrRemoved, or
// client.ErrNoGroupKey.
func (l *Log) Read(ctx context.Context, from Cursor) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		err := l.check(from)
		if err == nil {
			ctx, cancel := l.whileMember(ctx)
			defer cancel(nil)
			select {
			case <-l.writer.resumed:
			case <-ctx.Done():
			}
			r := &reader{log: l, cursor: from, yield: yield}
			r.cursor.log = tagOf(l.id)
			err = l.parts.Links.Retry(ctx, func(link *exchange.Link) error { return r.readOn(ctx, link) })
			if errors.Is(err, context.Canceled) && context.Cause(ctx) == client.ErrRemoved {
				err = client.ErrRemoved
			}
		}
		if err != errStopped {
			yield(nil, err)
		}
	}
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

// A reader is the state of one call of Read.
type reader struct {
	log    *Log
	yield  func(*Entry, error) bool
	cursor Cursor

	lost     bool      // the anchor was gone, and nothing has been read since
	gap      bool      // the next entry has to report one
	caughtUp bool      // that has been reported on this connection
	latest   time.Time // of the last entry that was read
	wanted   bool      // a snapshot is due when the reader has next caught up
}

func (r *reader) readOn(ctx context.Context, link *exchange.Link) error {
	r.caughtUp = false
	if _, err := r.log.view(ctx, link, nil); err != nil {
		return err
	}
	pages, err := follow(ctx, link, r.log.id, r.cursor.anchor)
	defer func() { pages.stop(r.log.id) }()
	for repaired := false; err == nil; {
		var page *logs.Reply
		if page, err = pages.next(ctx); err != nil {
			break
		}
		var view *extension.View
		if view, err = r.log.view(ctx, link, &page.Roster); err != nil {
			break
		}
		switch {
		case page.Code == frame.CodeNotFound && r.cursor.anchor != logs.Anchor{}:
			r.cursor.anchor, r.lost = logs.Anchor{}, true
		case page.Code == frame.CodeNotInRoom && !repaired: // view has presented the roster
			repaired = true
		case page.Code != 0:
			return refusal(page)
		default:
			repaired = false
			err = r.readPage(ctx, view, page)
		}
		if err == nil && page.Flags&logs.Last != 0 {
			pages, err = follow(ctx, link, r.log.id, r.cursor.anchor)
		}
	}
	return err
}

// readPage yields the entries of a reply, and its flags with the last of them.
func (r *reader) readPage(ctx context.Context, view *extension.View, page *logs.Reply) error {
	var last *Entry
	if len(page.Entries) > 0 {
		r.log.foundEmpty.Store(false)
	}
	o := &opener{log: r.log.id, view: view}
	for _, stored := range verifyAll(page.Entries) {
		e := r.take(o, &stored)
		if e == nil {
			continue
		}
		if last != nil && !r.yield(last, nil) {
			return errStopped
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		e.Gap, e.Former, e.cursor = r.gap, !view.Has(e.From), r.cursor
		last, r.gap = e, false
	}
	if page.Flags&logs.CaughtUp != 0 {
		if page.Flags&logs.SnapshotWanted != 0 && r.log.id.Kind() == logs.KindDocument && !r.wanted {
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
		r.caughtUp, r.gap, r.lost, r.wanted = true, false, false, false
	}
	return r.emit(last)
}

func (r *reader) emit(e *Entry) error {
	if e != nil && !r.yield(e, nil) {
		return errStopped
	}
	return nil
}

// take moves the cursor past a stored frame, and notes gaps. It returns nil if there is nothing to yield.
func (r *reader) take(o *opener, f *storedFrame) *Entry {
	first, lost := r.cursor.anchor == logs.Anchor{}, r.lost
	r.lost = false
	header, body, err := o.open(f)
	if f.Type == frame.TypeSnapshot && first {
		return r.takeSnapshot(&f.Brep, header, body, err)
	}
	r.cursor.anchor = logs.Anchor{Seq: f.seq, ID: f.ID}
	var head entryHead
	var items [][]byte
	if err == nil && f.Type != frame.TypeAppend {
		err = errMalformed
	}
	if err == nil {
		head, items, err = decodeEntry(body)
	}
	r.gap = r.gap || lost || first && !r.caughtUp && (err != nil || !head.foundEmpty)
	if err != nil {
		r.log.parts.Drop(f.Sender, err)
		return nil
	}
	run := nameRun(f.Sender, head.run)
	previous := r.cursor.last(run)
	if head.number <= previous {
		return nil
	}
	r.gap = r.gap || head.number > previous+1
	r.cursor, r.latest = r.cursor.after(position{run, head.number}), head.time
	if len(items) == 0 {
		return nil
	}
	return &Entry{From: f.Sender, Time: head.time, Items: items}
}

// takeSnapshot is take for a snapshot, given the results of open.
func (r *reader) takeSnapshot(f *frame.Brep, header logs.Header, body []byte, err error) *Entry {
	if err == nil {
		made, at, state, invalid := decodeSnapshot(body)
		if invalid == nil && at.anchor == header.Anchor && at.log == r.cursor.log {
			r.gap, r.cursor = r.gap || !at.includes(r.cursor), at
			return &Entry{From: f.Sender, Time: made, Items: [][]byte{state}, Snapshot: true}
		}
		err = errMalformed
	}
	r.log.parts.Drop(f.Sender, err)
	r.gap, r.cursor.anchor = true, header.Anchor
	return nil
}
