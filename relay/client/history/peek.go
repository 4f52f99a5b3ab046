package history

import (
	"context"
	"iter"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// Peek yields those of the last n entries of a group's feed that have up to 4 KiB, the latest first. Whatever the members have
// stored, each of the n costs one round trip and at most 4 KiB, unless the relay is too old to have pages. Peek does not look
// for gaps or repeats, and the entries have no cursors. It waits and fails as [Open] and [Log.Latest] do.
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
	err := l.parts.Links.Retry(ctx, func(link *exchange.Link) error {
		return l.parts.Rosters.Host(ctx, link, l.group.Owner(), l.group.ID())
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
