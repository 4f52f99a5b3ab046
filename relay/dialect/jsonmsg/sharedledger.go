package jsonmsg

import (
	"context"
	"sync/atomic"
	"time"
)

// recountInterval is how long a node may overlook the names that other nodes have added or removed.
const recountInterval = time.Minute

// A sharedLedger is a ledger whose bucket other nodes change too. Who owns a name is exact, because
// the name's lock holds across nodes. The limits on the number of names are approximate.
type sharedLedger struct {
	ledger
	nextCount atomic.Int64 // in Unix nanoseconds; zero before the first count
}

// record is like that of ledger, but a name that is already bound usually costs only one read.
func (l *sharedLedger) record(ctx context.Context, r *rules, name string, key [32]byte, source string) (fresh bool, err error) {
	switch p, bound, err := l.find(ctx, r, name); {
	case err != nil:
		return false, err
	case bound && p.key != key:
		return false, errBound
	case bound && time.Since(p.used) < r.step():
		return false, nil
	}
	if err := l.refreshCounts(ctx, r); err != nil {
		return false, err
	}
	return l.ledger.record(ctx, r, name, key, source)
}

// refreshCounts counts the bucket again if that is due. Other callers use the old counts meanwhile.
func (l *sharedLedger) refreshCounts(ctx context.Context, r *rules) error {
	due, now := l.nextCount.Load(), time.Now()
	if now.UnixNano() < due || !l.nextCount.CompareAndSwap(due, now.Add(recountInterval).UnixNano()) {
		return nil
	}
	if due == 0 {
		return l.count(ctx, r)
	}
	// A client that disconnects must not be able to postpone the count.
	return l.recount(context.WithoutCancel(ctx), r)
}
