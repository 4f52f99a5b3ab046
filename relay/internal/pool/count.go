package pool

import (
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/poolwire"
)

const (
	freeLosses  = 2           // after this many losses, a job runs alone, and further losses count as attempts
	laterDelay  = time.Minute // the delay for a job that is skipped
	burialDelay = time.Hour   // the delay for a job that could not be buried for lack of room

	// maxLossDelay limits the delay after a loss. It is short, because only the next worker can find out that the job
	// has no attempts left.
	maxLossDelay = time.Minute
)

// A count records a job's attempts and losses, and when the job is due. It is zero for a new job.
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

// failed returns the count after a handler has failed. It resets the losses, since the job has not crashed its worker this time.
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
	formatVersion = 1 // the version of everything that this package stores
	countSize     = 23
)

// encode returns the count's value in the State. stored is when the job was stored, in ms since 1970.
func (c count) encode(stored int64) []byte {
	b := append(make([]byte, 0, countSize), formatVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(stored))
	b = binary.BigEndian.AppendUint64(b, uint64(c.due))
	b = binary.BigEndian.AppendUint32(b, c.attempts)
	return append(b, c.losses, byte(c.dead))
}

// decodeCount decodes the count of a job that was stored at the given time. It returns zero if b is malformed or has
// another time, since b may then belong to an earlier job with the same ID.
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
