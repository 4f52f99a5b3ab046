package sendq

import "github.com/sotto-relay/sotto/relay/internal/ledger"

// A tally counts messages for the ledger, whose counters are shared by all connections and therefore
// slow to change. It may be used only while a flush of the queue is due, which posts it.
type tally struct{ queued, delivered int32 }

func (t *tally) post(l *ledger.Ledger) {
	if *t != (tally{}) {
		l.Move(ledger.New, ledger.Queued, int(t.queued))
		l.Move(ledger.Queued, ledger.Delivered, int(t.delivered))
		*t = tally{}
	}
}
