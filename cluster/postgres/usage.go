package postgres

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// rowOverhead is what an entry or an item counts in addition to its data: about the size of its
// other columns and its index rows.
const rowOverhead = 256

const recountInterval = time.Minute

// A usage estimates the size of a store from its last count and this node's writes since.
type usage struct {
	limit int64
	used  atomic.Int64
}

func (u *usage) add(n int64) { u.used.Add(n) }
func (u *usage) room() int64 { return u.limit - max(0, u.used.Load()) }

// recount corrects both estimates.
func (db *DB) recount(ctx context.Context, conn *pgx.Conn) error {
	inboxBefore, stateBefore := db.inboxUsage.used.Load(), db.stateUsage.used.Load()
	var inboxSize, stateSize int64
	err := conn.QueryRow(ctx, `SELECT
		(SELECT coalesce(sum(bytes + messages * $1), 0)::bigint FROM inboxes),
		(SELECT coalesce(sum(length(head) + length(tail) + length(value) + $1), 0)::bigint FROM state)`,
		int64(rowOverhead)).Scan(&inboxSize, &stateSize)
	if err == nil {
		db.inboxUsage.add(inboxSize - inboxBefore)
		db.stateUsage.add(stateSize - stateBefore)
	}
	return err
}

// monitor recounts every minute until stop is closed. While a store is full or the database is
// unreachable it does so sooner, to notice the end of that, but for at most a tenth of the time.
func (db *DB) monitor(stop <-chan struct{}) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	last, took := time.Now(), time.Duration(0)
	for {
		select {
		case <-stop:
			return
		case <-ticker.C:
		}
		s, idle := db.session(), time.Since(last)
		urgent := db.Full() || db.stateUsage.room() <= 0 || s.outage.Load() != nil
		if s.err() != nil || idle < recountInterval && !(urgent && idle >= 10*took) {
			continue
		}
		start := time.Now()
		var err error
		if s.node == 0 {
			err = s.use(db.recount)
		} else {
			err = s.try(db.recount) // a count that takes too long is no reason to leave the cluster
		}
		last, took = time.Now(), time.Since(start)
		if err == nil && idle >= recountInterval {
			_ = s.try(db.upgradeSchema) // Open has logged why it fails
		}
		if err != nil {
			took = 0
			if !urgent && s.err() == nil {
				db.o.Logger.Warn("cannot measure the size of the store", "error", err)
			}
		}
	}
}

// Fill implements [inbox.Gauge].
func (s store) Fill(size int) (used, added float64) {
	limit := float64(s.db.inboxUsage.limit)
	return float64(s.db.inboxUsage.used.Load()) / limit, float64(size+rowOverhead) / limit
}

// Capacity implements [inbox.Meter].
func (s store) Capacity() (messages int, bytes int64, overhead int) {
	return math.MaxInt, s.db.inboxUsage.limit, rowOverhead
}
