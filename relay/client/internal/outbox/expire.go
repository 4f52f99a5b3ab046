package outbox

import (
	"time"
)

// RetryTime is how long a message is resent. Recipients rely on it when
// they erase the keys of old cards (spec native.md, "Sealing").
const RetryTime = 7 * 24 * time.Hour

// QuietTime is how long a better receipt is expected after Handed. A relay with an inbox stores a message that has been
// unacknowledged for 10 s, and reports that. If no report comes, the recipient is one that sends no acknowledgements.
const QuietTime = 15 * time.Second

// Expire fails expired messages, and releases unsealed ones that have been Handed for QuietTime.
// Their recipient is presumably a legacy client, which would see a resent message twice.
// Sealed messages never reach such clients. While the client is offline, the lack of a receipt means nothing.
func (o *Outbox) Expire() {
	o.update(func() {
		now := time.Now()
		var next time.Time
		for e := o.all.Front(); e != nil; {
			m, after := e.Value.(*Message), e.Next()
			end, why := m.end()
			switch {
			// A message does not fail until it is ready, or its record could be erased before it is written.
			case !end.After(now) && m.ready:
				o.fail(m, why)
			case m.isQuiet(now) && !m.lane.backlog.acknowledges && !m.isSealed() && o.cfg.Online():
				o.release(m)
			default:
				if m.quietAt.After(now) && m.quietAt.Before(end) {
					end = m.quietAt
				}
				if next.IsZero() || end.Before(next) {
					next = end
				}
			}
			e = after
		}
		o.room.Fire()
		o.expiry = time.Time{}
		if !next.IsZero() {
			o.expireAt(next)
		}
	})
}

// expireAt schedules Expire for the given time, or up to a second later.
func (o *Outbox) expireAt(at time.Time) {
	if o.life.Err() != nil || !o.expiry.IsZero() && !at.Before(o.expiry) {
		return
	}
	o.expiry = at
	d := max(time.Until(at), time.Second)
	if o.timer == nil {
		o.timer = time.AfterFunc(d, o.Expire)
	} else {
		o.timer.Reset(d)
	}
}
