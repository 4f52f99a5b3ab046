package disk

import (
	"encoding/binary"
	"time"
)

// A log that was truncated or removed after a crash looks like one that was never written.
// To tell them apart, a file beside the marker holds the watermark: the number of a group
// that is known to be durable, as 8 bytes sealed with the store's id. It is only a lower
// bound, so it is written in the background, and may be old or missing.
const (
	watermarkName  = "SYNCED"
	watermarkDelay = time.Second
)

// raiseWatermark schedules a write of the watermark. The acknowledger calls it.
func (db *DB) raiseWatermark() {
	if db.raising.Swap(true) {
		return
	}
	db.tidying.Go(func() {
		for again := true; again; {
			select {
			case <-time.After(watermarkDelay):
			case <-db.ctx.Done():
			}
			if db.Err() != nil {
				return
			}
			group := db.acknowledged.Load()
			_ = writeFile(db.o.FS, db.dir, watermarkName, seal(binary.BigEndian.AppendUint64(nil, group), db.id))
			db.raising.Store(false)
			again = db.acknowledged.Load() > group && !db.raising.Swap(true)
		}
	})
}

// watermark returns the recorded watermark, or 0 if there is no valid one.
func (db *DB) watermark() uint64 {
	value, _ := readFile(db.o.FS, db.o.FS.PathJoin(db.dir, watermarkName))
	body, _ := unseal(value, db.id)
	return (&reader{b: body}).uint64()
}
