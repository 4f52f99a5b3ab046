package history

import (
	"context"
	"iter"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// Peek yields the last n entries of a group's feed, the latest first, and leaves out entries of more than 4 KiB.
// However large the entries are, each of the n costs one round trip and at most 4 KiB. Peek does not look for gaps or
// repeats, and the entries have no cursors. It waits and fails as [Open] and [Log.Latest] do.
func Peek(ctx context.Context, group *client.Group, name string, n int) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		l, err := newLog(group, name, logs.KindFeed)
		if err == nil && n > 0 {
			err = openLogsOf(l.parts).share(l).peek(ctx, n, yield)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

func (l *Log) peek(ctx context.Context, n int, yield func(*Entry, error) bool) error {
	err := l.parts.Connections.Retry(ctx, func(conn *exchange.Conn) error {
		return l.parts.Rosters.Host(ctx, conn, l.group.Owner(), l.group.ID())
	})
	if err != nil {
		return err
	}
	w := walk{limits: l.limits}
	for r := range l.backward(ctx, &w, endOfLog, 0, &err) {
		e := &Entry{ID: r.id.String(), From: r.author, Time: r.head.time, Items: r.items, Former: r.former}
		if r.isValid() && len(r.items) > 0 && !yield(e, nil) {
			break
		}
		if w.entries >= n {
			break
		}
	}
	return err
}

// AwaitChange returns nil as soon as the log has anything after a cursor, even an entry that [Log.Read] would drop.
// With [Peek], it watches a log without downloading whatever the members store. It fails as Read does.
func (l *Log) AwaitChange(ctx context.Context, after Cursor) error {
	err := l.check(after)
	if err != nil {
		return err
	}
	w := &watcher{after: after.anchor}
	err = l.reading(ctx, func(ctx context.Context, conn *exchange.Conn) error {
		return l.parts.Retry.Do(ctx, &w.outage, conn.Context.Done(), func() error { return l.feed(ctx, conn, w) })
	})
	if err == errStopped {
		return nil
	}
	return err
}

// A watcher is the consumer of AwaitChange.
type watcher struct {
	after  logs.Anchor
	outage retry.Outage
}

func (w *watcher) anchor() logs.Anchor { return w.after }
func (w *watcher) loseAnchor()         { w.after = logs.Anchor{} }

func (w *watcher) readPage(_ context.Context, _ *extension.View, page *logs.Reply) error {
	w.outage = retry.Outage{}
	if len(page.Entries) > 0 {
		return errStopped
	}
	return nil
}
