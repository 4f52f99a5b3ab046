package disk

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// pebbleLog is Pebble's logger. What Pebble would end the process for fails the
// store.
type pebbleLog struct{ engine *engine }

func (pebbleLog) Infof(string, ...any) {}

func (l pebbleLog) Errorf(format string, args ...any) {
	l.engine.log.Warn("inbox store", "dir", l.engine.dir, "pebble", fmt.Sprintf(format, args...))
}

func (l pebbleLog) Fatalf(format string, args ...any) {
	l.engine.fail(fmt.Errorf(format, args...))
}

// line returns the first line of an error, for what Pebble says has more, and
// loggers that know its errors write pages of it.
func line(err error) string {
	first, _, _ := strings.Cut(err.Error(), "\n")
	return first
}

// warnEvery is how often what Pebble tries ten times a second is said to fail.
const warnEvery = 10 * time.Second

// damagePause is the time between attempts at a compaction that meets damage.
const damagePause = time.Second

// events are what Pebble tells of its work in the background, which goes on.
func (e *engine) events() *pebble.EventListener {
	var retrying atomic.Bool // a compaction has failed for damage, and Pebble repeats it at once
	return &pebble.EventListener{
		FlushEnd: func(pebble.FlushInfo) { e.flushed.Store(true) },
		CompactionEnd: func(info pebble.CompactionInfo) {
			if info.Err == nil {
				e.blocked.Store(nil) // a table that is still unreadable sets it again
			}
		},
		BackgroundError: func(err error) {
			switch {
			case isDamage(err):
				retrying.Store(true)
				e.blocked.Store(new(errors.New(blame(err) + "; restore a backup, or start with quarantine")))
			case errors.Is(err, syscall.EIO):
				e.blocked.Store(&err)
			}
			now, last := time.Now().UnixNano(), e.warned.Load()
			if !e.fs.dark.Load() && now-last >= int64(warnEvery) && e.warned.CompareAndSwap(last, now) {
				e.log.Warn("inbox store: a compaction failed and will be retried; if this repeats, check the disk", "dir", e.dir, "err", line(err))
			}
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			if !e.fs.dark.Load() { // otherwise Pebble has read a file that it only believes it has written
				e.damage("damaged file "+info.Path, info.Details)
			}
			if retrying.Swap(false) {
				time.Sleep(damagePause) // not in BackgroundError, which holds Pebble's lock
			}
		},
	}
}
