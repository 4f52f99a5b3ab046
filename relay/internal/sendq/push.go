package sendq

import (
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

// A Result is the answer to a push.
type Result uint8

const (
	Pushed     Result = iota
	NeedsFlush        // pushed, and the caller must have the queue flushed
	Full              // there is no room
	NoCredit          // the peer is unproven
	Unfit             // the peer cannot read this message
	Stopped           // the connection is closing
)

// OK reports whether the push succeeded.
func (r Result) OK() bool { return r <= NeedsFlush }

// Meta is what the relay knows about a direct message besides its content.
type Meta struct {
	Received time.Duration // Received is when the message arrived, measured from the start of the server.
	Seq      uint64        // the inbox entry that it was read from, or zero
	Shared   bool          // another session of the recipient has a copy
}

// PushControl queues a reply, which is never dropped or stored.
func (q *Queue) PushControl(kind transport.Kind, data []byte) Result {
	q.mu.Lock()
	defer q.mu.Unlock()
	if r := q.reserve(control, len(data)); r != Pushed {
		return r
	}
	large := q.isLarge(control, len(data))
	return q.added(q.appendSlot(control, kind, large, append(q.pending.bufferFor(large), data...)))
}

// PushDirect queues a direct message.
func (q *Queue) PushDirect(m *msg.Message, meta Meta) Result { return q.push(direct, m, meta) }

// PushCopy queues a copy of a message that may be dropped like a publication.
func (q *Queue) PushCopy(m *msg.Message) Result { return q.push(publication, m, Meta{}) }

// PushRetained queues a retained value, which is never dropped or stored.
func (q *Queue) PushRetained(m *msg.Message) Result { return q.push(retained, m, Meta{}) }

// Fits reports whether the peer selects a direct message, and accepts its size.
func (q *Queue) Fits(m *msg.Message) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.fits(m)
}

func (q *Queue) fits(m *msg.Message) bool {
	return (q.maxMessage <= 0 || len(m.Data) <= q.maxMessage) && (q.selects == nil || q.selects(m))
}

func (q *Queue) push(c class, m *msg.Message, meta Meta) Result {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unproven && meta.Seq != 0 && !q.stopped {
		return NoCredit
	}
	if c == direct && !q.fits(m) {
		return Unfit
	}
	if c == direct && q.drains > 0 && !m.Ephemeral && !q.stopped {
		return Full
	}
	if c == direct && meta.Seq == 0 && !m.Ephemeral && !q.stopped && q.entries.awaitsResend(m) {
		return Full // it belongs in the inbox, and a live delivery would tell its sender that the failure is over
	}
	if r := q.reserve(c, len(m.Data)); r != Pushed {
		return r
	}
	s := q.render(c, m)
	if s == nil {
		if len(q.pending.slots) == 0 {
			q.compact()
		}
		return Unfit
	}
	if c == direct {
		s.from, s.id, s.form, s.flags, s.ttl, s.ephemeral = m.From, m.ID, q.form, m.Flags, m.TTL, m.Ephemeral
		s.received, s.seq, s.alsoShared = meta.Received, meta.Seq, meta.Shared
	}
	result := q.added(s)
	if meta.Seq != 0 {
		q.entries.queued++
	} else if q.tally.queued++; q.state != scheduled {
		q.tally.post(q.config.Ledger)
	}
	return result
}

// render adds a pending slot for m. It returns nil if the peer cannot read m.
func (q *Queue) render(c class, m *msg.Message) *slot {
	if c == direct && q.window.enabled && len(m.Data) >= minPooledBytes {
		if buffer := pooledBuffer(len(m.Data)); buffer != nil {
			return q.renderInto(buffer, m)
		}
	}
	large := q.isLarge(c, len(m.Data))
	kind, buf, err := q.config.Encoder.Render(q.pending.bufferFor(large), q.form, m)
	if err != nil {
		return nil
	}
	return q.appendSlot(c, kind, large, buf)
}

func (q *Queue) renderInto(buffer *sharedBuffer, m *msg.Message) *slot {
	kind, data, err := q.config.Encoder.Render(buffer.data, q.form, m)
	if err != nil {
		buffer.release()
		return nil
	}
	buffer.data = data
	s := q.pending.newSlot(direct, kind)
	s.pooled, s.size, s.shared = true, int32(len(data)), buffer
	return s
}

// PushPublication queues a publication that matched filter, which is zero for a group. It makes
// room by dropping older publications, and returns their number. Those that matched by a wildcard go
// first and displace no others, since their publishers do not slow down for this queue. With lossless,
// a full queue instead accepts nothing but replies from then on. The caller updates the ledger, so that
// it can do so once for all recipients.
func (q *Queue) PushPublication(p *Publication, filter msg.Address, lossless bool) (r Result, dropped int) {
	e := p.encodeFor(q)
	if e.buffer == nil {
		return Unfit, 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	n, wildcard := len(e.buffer.data), p.MatchedByWildcard(filter)
	gap := p.gap(filter)
	for r = q.reservePublication(n, wildcard); r == Full; r = q.reservePublication(n, wildcard) {
		if lossless {
			q.controlOnly = true
			return Full, 0
		}
		if !q.dropOldestPublication(p, wildcard) {
			q.recordLoss(p, gap, p.Serial)
			return Full, dropped
		}
		dropped++
	}
	if r != Pushed {
		return r, dropped
	}
	s := q.pending.newSlot(publication, e.kind)
	s.size, s.seq, s.wildcard = int32(n), p.Serial, wildcard
	s.from, s.toGroup = gap.Name, gap.IsGroup
	if n >= minSharedBytes {
		e.buffer.refs.Add(1)
		s.shared = e.buffer
	} else {
		q.pending.buf = append(q.pending.buf, e.buffer.data...)
	}
	return q.added(s), dropped
}

// reservePublication is reserve for a publication. Those that matched by a wildcard leave an eighth of the
// queue to other messages, so that a flood of them does not keep those out.
func (q *Queue) reservePublication(n int, wildcard bool) Result {
	if u := &q.usage; wildcard && u.wildcardSlots > 0 && !q.stopped && !q.controlOnly {
		messages, bytes := q.config.Messages, q.byteLimit(publication, n)
		if u.wildcardSlots >= messages-messages/8 || u.wildcardBytes+n > bytes-bytes/8 {
			return Full
		}
	}
	return q.reserve(publication, n)
}

// reserve checks that n more bytes fit, and if so, ensures that there is a pending batch.
func (q *Queue) reserve(c class, n int) Result {
	u := &q.usage
	switch {
	case q.stopped || q.controlOnly && c != control:
		return Stopped
	case q.unproven && n > q.credit:
		return NoCredit
	case q.isLarge(c, n):
		if int64(u.large) > q.charge.budget.Limit() {
			return Full
		}
	case c == page:
	case c == control:
		if u.control > 0 && u.control+n > q.config.ControlBytes {
			return Full
		}
	case u.slots > 0 && (u.slots >= q.config.Messages || u.bytes-u.large-u.pages+n > q.byteLimit(c, n)):
		return Full
	}
	if q.pending == nil {
		q.pending = newBatch()
	}
	return Pushed
}

// byteLimit returns the size of the queue for a message of n bytes. A sender's next messages are often
// read before the acknowledgements that make room for them. They may wait in what the window leaves
// unused, rather than move everything to the inbox.
func (q *Queue) byteLimit(c class, n int) int {
	limit := q.config.Bytes
	if w := &q.window; w.enabled && c == direct {
		limit += max(min(limit, w.maxBytes-w.bytes), 0)
	}
	return q.charge.queueLimit(limit, n)
}

// appendSlot adds a pending slot whose bytes have been appended to the result of bufferFor.
func (q *Queue) appendSlot(c class, kind transport.Kind, large bool, buf []byte) *slot {
	b := q.pending
	s := b.newSlot(c, kind)
	if large {
		s.large, s.size, s.shared = true, int32(len(buf)), ownBuffer(buf)
		s.shared.charge(q.charge.budget)
	} else {
		s.size, b.buf = int32(len(buf)-len(b.buf)), buf
	}
	return s
}

// added accounts for a new slot and decides who flushes.
func (q *Queue) added(s *slot) Result {
	q.usage.add(s, 1)
	if q.unproven {
		q.credit -= int(s.size)
	}
	q.chargeBuffers()
	result := Pushed
	if q.state == idle && !(q.window.blocked && s.class == direct) {
		q.state, result = scheduled, NeedsFlush
	}
	if q.state == scheduled && q.usage.isCrowded(q.config) && !q.crowded.Swap(true) {
		result = NeedsFlush
	}
	return result
}

// dropOldestPublication drops a pending publication in favour of p, and reports whether there was one.
func (q *Queue) dropOldestPublication(p *Publication, wildcardOnly bool) bool {
	b := q.pending
	if b == nil {
		return false
	}
	s := b.oldestWildcard()
	if s == nil && !wildcardOnly {
		s = b.oldestPublication()
	}
	if s == nil {
		return false
	}
	q.recordLoss(p, Gap{Name: s.from, IsGroup: s.toGroup}, s.seq)
	q.drop(s)
	if b.removed > len(b.slots)/2 || b.removedBytes > len(b.buf)/2 {
		q.compact()
	}
	return true
}

// drop removes a pending slot.
func (q *Queue) drop(s *slot) {
	q.usage.add(s, -1)
	if s.shared != nil {
		s.shared.release()
	}
	q.pending.remove(s)
}

// compact reclaims the space of the slots that were removed from the pending batch.
func (q *Queue) compact() {
	if q.pending.compact(); len(q.pending.slots) == 0 {
		q.pending.free()
		q.pending = nil
	}
	q.chargeBuffers()
}
