package history

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

const (
	// endOfLog bounds a batch at the end of the log. The next seq is zero, which means the same to a relay.
	endOfLog = math.MaxUint64
	maxBatch = 1024 // entries that are asked for, or opened, at once
)

var errBatch = errors.New("history: the relay sent other entries than were asked for")

// backward yields the records up to a seq, the latest first, and says of each whether it is the log's oldest.
// It expects that about n are needed; with zero, they may serve only as anchors. If it fails, or w does, it sets *err.
func (l *Log) backward(ctx context.Context, w *walk, upTo uint64, n int, err *error) iter.Seq2[*record, bool] {
	return func(yield func(r *record, isOldest bool) bool) {
		b := new(batch)
		for n = min(n, maxBatch); len(b.entries) > 0 || !b.atStart; n = min(2*n, maxBatch) {
			if len(b.entries) == 0 {
				*err = l.reading(ctx, func(ctx context.Context, conn *exchange.Conn) error {
					b = &batch{upTo: upTo}
					return l.fetch(ctx, conn, b, n)
				})
				if *err != nil {
					return
				}
				w.outlived = b.outlived
			}
			rest := max(0, len(b.entries)-max(n, 1))
			o := &opener{log: l.id, view: b.view}
			for i, f := range slices.Backward(verifyAll(b.entries[rest:])) {
				upTo = f.seq - 1
				r := o.record(&f)
				*err = w.pass(r)
				if *err != nil || !yield(r, b.atStart && rest+i == 0) {
					return
				}
			}
			b.entries = b.entries[:rest]
		}
	}
}

// A batch is the last entries up to a seq.
type batch struct {
	upTo     uint64
	entries  []logs.Entry // the oldest first
	atStart  bool         // the log has no earlier one
	outlived bool         // see logs.Outlived
	view     *extension.View
}

// fetch fills a batch, with up to n entries.
func (l *Log) fetch(ctx context.Context, conn *exchange.Conn, b *batch, n int) error {
	if _, err := l.view(ctx, conn, nil); err != nil {
		return err
	}
	q := logs.Read{Log: l.id, Mode: logs.Before, After: logs.Anchor{Seq: b.upTo + 1}, Credit: uint32(n)}
	for repaired := false; ; repaired = true {
		reply, err := conn.Call(ctx, newFrame(frame.TypeRead, q.Append(nil)))
		if err != nil {
			return err
		}
		if b.view, err = l.view(ctx, conn, &reply.Roster); err != nil {
			return err
		}
		if reply.Code == frame.CodeNotInRoom && !repaired { // view has presented the roster
			continue
		}
		b.entries, b.atStart = reply.Entries, reply.Flags&logs.CaughtUp != 0
		b.outlived = reply.Flags&logs.Outlived != 0
		if reply.Code == 0 && !b.isPlausible() {
			return errBatch
		}
		return refusal(reply)
	}
}

// isPlausible reports whether the batch brings its reader closer to the start.
func (b *batch) isPlausible() bool {
	last := uint64(0)
	for _, e := range b.entries {
		if e.Seq <= last || e.Seq > b.upTo {
			return false
		}
		last = e.Seq
	}
	return last != 0 || b.atStart
}
