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
	Message *msg.Message
	Serial  uint64 // Serial is the serial of the retained value that the message has become, or zero.

	// Lost collects the retained values that [Queue.PushPublication] drops. The caller empties it after each push.
	Lost []LostValue

	encodings []encoding
}

// A LostValue is a dropped publication that had become the retained value of its topic.
type LostValue struct {
	Filter msg.Address
	Serial uint64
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
	p.Message, p.Serial, p.encodings = nil, 0, p.encodings[:0]
}

// MatchedByWildcard reports whether the filter that p has matched, which is zero for a group, is not p's own topic.
func (p *Publication) MatchedByWildcard(filter msg.Address) bool {
	return filter.Name != "" && filter.Name != p.Message.To.Name
}

// gap returns the Gap by which a loss of p is reported. filter is the filter that p has matched, or zero for a group.
func (p *Publication) gap(filter msg.Address) Gap {
	if filter.Name == "" {
		return Gap{Name: p.Message.To, IsGroup: true}
	}
	return Gap{Name: filter}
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

// A Gap names a filter or a group that has lost publications.
type Gap struct {
	Name    msg.Address
	IsGroup bool
}

// gaps lists the filters and groups that have lost publications from the pending batch. It exists from the first loss
// until the queue is empty.
type gaps struct {
	list     []Gap
	reported int // the number that NewGaps has returned
}

// RenewGaps makes the next loss get a new notice. It must be called after a subscription or membership has been confirmed,
// because the peer does not apply earlier notices, which are already queued, to the new subscription or membership.
func (q *Queue) RenewGaps() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.forgetReportedGaps()
}

// forgetReportedGaps is called when the notices of those gaps have left the pending batch. They can then
// reach the peer before the next loss, which therefore needs a notice of its own.
func (q *Queue) forgetReportedGaps() {
	if g := q.gaps; g != nil {
		g.list, g.reported = g.list[g.reported:], 0
		if len(g.list) == 0 && q.usage.slots == 0 {
			q.gaps = nil
		}
	}
}

// recordLoss notes that a publication has been dropped in the course of pushing p.
func (q *Queue) recordLoss(p *Publication, gap Gap, serial uint64) {
	if gap.Name == (msg.Address{}) { // see PushCopy
		return
	}
	if serial != 0 {
		p.Lost = append(p.Lost, LostValue{gap.Name, serial})
	}
	if q.gaps == nil {
		q.gaps = new(gaps)
	}
	if !slices.Contains(q.gaps.list, gap) {
		q.gaps.list = append(q.gaps.list, gap)
	}
}

// NewGaps returns the filters and groups that have lost publications. Each is returned only once until the
// writer takes the next batch.
func (q *Queue) NewGaps() []Gap {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.gaps == nil {
		return nil
	}
	list := q.gaps.list[q.gaps.reported:]
	q.gaps.reported = len(q.gaps.list)
	return list
}
