package outbox

import "time"

// join deals with a Keyed message whose ID another one has. Once that has come as far as the caller wants to wait, m ends with
// its receipt, and is never sent. If the other leaves the Outbox before that, m takes its place: handled is then false.
func (o *Outbox) join(m *Message) (w wait, handled bool) {
	e := o.byID[m.Frame.ID]
	if e != nil {
		m.joins = e.Value.(*Message)
		m.joins.watched = true
	}
	first := m.joins
	if first == nil {
		return wait{}, false
	}
	// While a call is waiting for the first, it can still withdraw it.
	willBeSent := e != nil && first.ready && (!first.Awaited || first.reported) && !first.isLate(time.Now())
	hasArrived := first.best >= m.Until && (e != nil || first.isFinal())
	switch {
	case hasArrived, willBeSent && !m.Awaited:
		m.receipt = Receipt{m.Frame.ID, first.best}
		close(m.settled)
		o.erase(m)
		return wait{}, true
	case e != nil:
		return wait{changed: o.changed()}, true
	}
	m.joins = nil
	return wait{}, false
}

// wakeJoiners is called when m has made progress.
func (o *Outbox) wakeJoiners(m *Message) {
	if m.watched {
		o.wake()
	}
}
