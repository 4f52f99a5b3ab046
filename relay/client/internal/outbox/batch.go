package outbox

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A Batch is shared by the messages of one call. Once a recipient's inbox has had no room for one of them, its later ones fail
// too. Otherwise they would overtake the refused one as soon as there is room. It is guarded by Outbox.mu.
type Batch map[crypto.PublicKey]error

// MaySend reports whether a message from Next is still to be sent, and fails it if that is no longer right.
func (o *Outbox) MaySend(m *Message) (ok bool) {
	o.update(func() {
		switch e := o.byID[m.Frame.ID]; {
		case e == nil || e.Value != m:
		case m.isLate(time.Now()):
			o.fail(e, ErrDeadline)
		case m.Batch[m.To] != nil && m.best == Queued:
			o.fail(e, m.Batch[m.To])
		case m.durable && m.stage == inFlight && m.followsHeld(): // that one was refused in the meantime
			m.transmissions--
			o.hold(m)
		default:
			ok = true
		}
	})
	return ok
}
