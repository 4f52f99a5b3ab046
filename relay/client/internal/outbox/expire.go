package outbox

import (
	"time"

	"github.com/sotto-relay/sotto/frame"
)

// RetryTime is how long a message is resent. Recipients rely on it when
// they forget ids after 14 days (spec native.md, "Delivery").
const RetryTime = 7 * 24 * time.Hour

// QuietTime is the longest that a relay with an inbox takes to report more than Handed, since it
// stores a message that is unacknowledged for 10 s. Otherwise the recipient sends no acknowledgements.
const QuietTime = 15 * time.Second

// makeRoomToKeep reports whether m would fit within MaxKept, after evicting messages if necessary. awaitsRead says that
// stored ones had to stay because they wait for Until(Read).
func (o *Outbox) makeRoomToKeep(m *Message) (fits, awaitsRead bool) {
	now := time.Now()
	for e := o.all.Front(); e != nil && !o.kept.fits(m, o.cfg.MaxKept); {
		q, after := e.Value.(*Message), e.Next()
		if q.stage == kept && (q.reported && q.best == Stored || q.isQuiet(now)) {
			o.release(e)
		} else if q.stage == kept && q.best == Stored {
			awaitsRead = true
		}
		e = after
	}
	return o.kept.fits(m, o.cfg.MaxKept), awaitsRead
}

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
			case !end.After(now) && m.ready: // otherwise its record could be erased before it is written
				o.fail(e, why)
			case m.isQuiet(now) && m.Frame.Type != frame.TypeSealed && o.isOnline():
				o.release(e)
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
		o.wake()
		o.due = time.Time{}
		if !next.IsZero() {
			o.expireAt(next)
		}
		o.scheduleRetries(now)
	})
}

// expireAt schedules Expire for the given time, or up to a second later.
func (o *Outbox) expireAt(at time.Time) {
	if o.life.Err() != nil || !o.due.IsZero() && !at.Before(o.due) {
		return
	}
	o.due = at
	d := max(time.Until(at), time.Second)
	if o.timer == nil {
		o.timer = time.AfterFunc(d, o.Expire)
	} else {
		o.timer.Reset(d)
	}
}
