package sendq

import (
	"slices"

	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

// minSharedBytes is the size from which queues refer to one buffer instead of copying a
// publication.
const minSharedBytes = 128

// A Publication is a message for many queues. It is encoded once for each dialect and form. It is
// not safe for concurrent use.
type Publication struct {
	Message   *msg.Message
	encodings []encoding
}

type encoding struct {
	config *Config
	form   uint8
	kind   transport.Kind
	buffer *sharedBuffer // nil if the form cannot represent the message
}

// Reset releases the encodings, after which p can be used for another message.
func (p *Publication) Reset() {
	for _, e := range p.encodings {
		if e.buffer != nil {
			e.buffer.release()
		}
	}
	clear(p.encodings)
	p.Message, p.encodings = nil, p.encodings[:0]
}

// MatchedByWildcard reports whether the filter that p has matched, which is zero for a group, is not p's own topic.
func (p *Publication) MatchedByWildcard(filter msg.Address) bool {
	return filter.Name != "" && filter.Name != p.Message.To.Name
}

func (p *Publication) encodeFor(q *Queue) *encoding {
	for i := range p.encodings {
		if e := &p.encodings[i]; e.config == q.config && e.form == q.form {
			return e
		}
	}
	buffer := sharedPool.Get().(*sharedBuffer)
	buffer.refs.Store(1)
	kind, data, err := q.config.Encoder.Render(buffer.data[:0], q.form, p.Message)
	if err != nil {
		buffer.release()
		buffer = nil
	} else {
		if len(data) >= minSharedBytes && cap(data) > 4*len(data) { // only the length is charged
			data = slices.Clone(data)
		}
		buffer.data = data
		buffer.charge(q.config.Budget)
	}
	p.encodings = append(p.encodings, encoding{q.config, q.form, kind, buffer})
	return &p.encodings[len(p.encodings)-1]
}

// gaps lists the filters that have lost publications from the pending batch. It exists from the first loss
// until the queue is empty.
type gaps struct {
	filters  []msg.Address
	reported int // the number of filters that NewGaps has returned
}

// forgetReportedGaps is called when the notices of those gaps have left the pending batch. They can then
// reach the peer before the next loss, which therefore needs a notice of its own.
func (q *Queue) forgetReportedGaps() {
	if g := q.gaps; g != nil {
		g.filters, g.reported = g.filters[g.reported:], 0
		if len(g.filters) == 0 && q.usage.slots == 0 {
			q.gaps = nil
		}
	}
}

func (q *Queue) addGap(filter msg.Address) {
	if filter == (msg.Address{}) {
		return
	}
	if q.gaps == nil {
		q.gaps = new(gaps)
	}
	if !slices.Contains(q.gaps.filters, filter) {
		q.gaps.filters = append(q.gaps.filters, filter)
	}
}

// NewGaps returns the filters that have lost publications. Each is returned only once until the
// writer takes the next batch.
func (q *Queue) NewGaps() []msg.Address {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.gaps == nil {
		return nil
	}
	filters := q.gaps.filters[q.gaps.reported:]
	q.gaps.reported = len(q.gaps.filters)
	return filters
}
