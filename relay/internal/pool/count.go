package pool

import (
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/poolwire"
)

const (
	freeLosses  = 2           // after which a job runs alone, and its losses count
	laterDelay  = time.Minute // for a job that is skipped
	burialDelay = time.Hour   // for a dead job that has found no room

	// maxLossDelay is short, because only the next worker finds out that the job has no attempts left.
	maxLossDelay = time.Minute
)

// A count is what a job has been through. It is zero for a new one.
type count struct {
	due      int64 // in ms since 1970
	attempts uint32
	losses   uint8
	dead     poolwire.Reason // not zero if the job must never run again
}

func (c count) isDue(now time.Time) bool { return c.due <= now.UnixMilli() }
func (c count) runsAlone() bool          { return c.losses >= freeLosses && c.dead == 0 }

func (c count) postponed(now time.Time, delay time.Duration) count {
	c.due = now.Add(delay + time.Millisecond - 1).UnixMilli()
	return c
}

// failed returns the count after a handler has failed. The job has not crashed its worker this time.
func (c count) failed(now time.Time, delay time.Duration) count {
	c.attempts++
	c.losses = 0
	return c.postponed(now, min(delay, poolwire.MaxDelay))
}

// lost returns the count after the job's worker has vanished.
func (c count) lost(now time.Time) count {
	if !c.runsAlone() {
		c.losses++
		return c
	}
	c.attempts++
	return c.postponed(now, min(poolwire.Backoff(int(c.attempts)), maxLossDelay))
}

const (
	formatVersion = 1 // of all that this package stores
	countSize     = 23
)

// encode returns the value in the State for a job that was stored at a time in ms.
func (c count) encode(stored int64) []byte {
	b := append(make([]byte, 0, countSize), formatVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(stored))
	b = binary.BigEndian.AppendUint64(b, uint64(c.due))
	b = binary.BigEndian.AppendUint32(b, c.attempts)
	return append(b, c.losses, byte(c.dead))
}

// decodeCount returns zero unless b is the count of a job that was stored at that time. An earlier job may have had the same ID.
func decodeCount(b []byte, stored int64) count {
	if len(b) != countSize || b[0] != formatVersion || int64(binary.BigEndian.Uint64(b[1:])) != stored {
		return count{}
	}
	return count{
		due:      int64(binary.BigEndian.Uint64(b[9:])),
		attempts: binary.BigEndian.Uint32(b[17:]),
		losses:   b[21],
		dead:     poolwire.Reason(b[22]),
	}
}
