package disk

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// A log that was truncated or removed after a crash looks like one that was never written.
// To tell them apart, a file beside the marker holds the watermark: the number of a group
// that is known to be durable, as 8 bytes sealed with the store's id. It is only a lower
// bound, so it is written in the background, and may be old or missing.
const (
	watermarkName  = "SYNCED"
	watermarkDelay = time.Second
)

// A watermark keeps the file up to date.
type watermark struct {
	engine    *engine
	id        []byte
	group     atomic.Uint64 // all groups up to this one have been acknowledged
	scheduled atomic.Bool   // a write of the file is due
}

// raise records that a group is durable, and schedules a write of the file.
func (w *watermark) raise(group uint64) {
	w.group.Store(group)
	if !w.scheduled.Swap(true) {
		w.engine.background.Go(w.write)
	}
}

func (w *watermark) write() {
	e := w.engine
	for again := true; again; {
		retry.Sleep(e.ctx, watermarkDelay)
		if e.err() != nil {
			return
		}
		group := w.group.Load()
		_ = writeFile(e.o.FS, e.dir, watermarkName, seal(binary.BigEndian.AppendUint64(nil, group), w.id))
		w.scheduled.Store(false)
		again = w.group.Load() > group && !w.scheduled.Swap(true)
	}
}

// readWatermark returns the recorded watermark of a store, or 0 if there is no valid one.
func readWatermark(fsys vfs.FS, dir string, id []byte) uint64 {
	value, _ := readFile(fsys, fsys.PathJoin(dir, watermarkName))
	body, _ := unseal(value, id)
	return (&fields.Reader{Rest: body}).Uint64()
}
