package brep

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay"
)

// sharePeriod is the period of the guards of brep's tables, whose entries last for months.
const sharePeriod = 24 * time.Hour

var errTableFull = &relay.Refusal{Code: relay.CodeStorageFull, Reason: "table full"}

// The store cannot say how many items a bucket has. So every new item has one chance in trimEvery to
// have all of them counted, and the excess removed. That 20 x trimEvery items pass without a count
// is as likely as e^-20.
const trimEvery = 1_000

// A table is a bucket with an item for each key, whose value begins with a time. When it has too
// many, those with the earliest times go.
type table struct {
	bucket  string
	kept    int  // items after a trim
	expires bool // the time is when an item ends

	share fairshare.Guard
	live  atomic.Int64 // the last count of unexpired items, plus those added here since
}

// admits reports whether the session may add an item, which could displace somebody else's.
func (t *table) admits(c *peerConn, size int) bool {
	return c.mayAdd(&t.share, int(t.live.Load()), t.kept, size)
}

// added is called after a new item has been stored.
func (t *table) added(ctx context.Context, state relay.State) error {
	if t.live.Add(1); rand.IntN(trimEvery) != 0 {
		return nil
	}
	return t.trim(ctx, state)
}

// trim counts the items, and removes those beyond kept.
func (t *table) trim(ctx context.Context, state relay.State) error {
	var times []time.Time
	for it, err := range state.Range(ctx, t.bucket, "") {
		if err != nil {
			return err
		}
		times = append(times, decodeTime(it.Value))
	}
	slices.SortFunc(times, time.Time.Compare)
	expired := 0
	if t.expires {
		expired, _ = slices.BinarySearchFunc(times, time.Now(), time.Time.Compare)
	}
	t.live.Store(int64(min(len(times)-expired, t.kept)))
	excess := len(times) - t.kept
	if excess <= 0 {
		return nil
	}
	newest := times[excess-1] // This is the time of the newest item that is removed.
	for it, err := range state.Range(ctx, t.bucket, "") {
		if err != nil {
			return err
		}
		if excess > 0 && !decodeTime(it.Value).After(newest) {
			if err := state.Delete(ctx, t.bucket, it.Key); err != nil {
				return err
			}
			excess--
		}
	}
	return nil
}
