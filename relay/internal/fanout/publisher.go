package fanout

import (
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A Publisher copies one publication at a time to members' queues. It needs no session.
type Publisher struct {
	Ledger  *ledger.Ledger
	Flusher *sendq.Flusher
	Conn    Conn // Conn is the connection whose source is charged for retained values. It may be nil.
	Meter   Meter

	publication       sendq.Publication
	accepted, dropped int
}

// Options are the options of [Groups.Publish]. See relay.PublishOptions.
type Options struct {
	Except   *Member // does not get the publication; may be nil
	Lossless bool
	Each     func(*Member)
}

func (p *Publisher) begin(m *msg.Message) { p.publication.Message = m }

// push queues the publication for a member. filter is the one that matched, or zero in a group.
func (p *Publisher) push(to *Member, filter msg.Address, o *Options) {
	result, dropped := to.Queue.PushPublication(&p.publication, filter, o.Lossless)
	switch {
	case p.Meter.isFull():
	case p.publication.MatchedByWildcard(filter):
		p.Meter.addWildcardRecipient(to)
	default:
		p.Meter.addRecipient(to)
	}
	p.dropped += dropped
	if dropped > 0 || result == sendq.Full {
		to.Conn.Limited("OutboxMessages,OutboxBytes")
		p.reportLosses(to)
	}
	switch result {
	case sendq.NeedsFlush:
		p.Flusher.Schedule(to.Queue)
		fallthrough
	case sendq.Pushed:
		p.accepted++
		if o.Each != nil {
			o.Each(to)
		}
	case sendq.Full, sendq.NoCredit:
		p.accepted++
		p.dropped++
		if o.Lossless {
			to.Conn.End(&msg.Refusal{Code: msg.CodeOverloaded, Reason: "too slow"})
		}
	}
}

// reportLosses tells a member what the last push has dropped from its queue, and arranges for dropped retained values
// to be sent again.
func (p *Publisher) reportLosses(to *Member) {
	for _, gap := range to.Queue.NewGaps() {
		n := msg.Notice{Kind: msg.NoticeGap, Name: gap.Name}
		if gap.IsGroup {
			n.Kind = msg.NoticeGroupGap
		}
		to.Conn.Notify(n, p.Flusher)
	}
	if lost := p.publication.Lost; len(lost) > 0 {
		p.publication.Lost = nil
		to.topics.replayLost(to, lost)
	}
}

// end accounts for the publication, and returns the number of its recipients.
func (p *Publisher) end() int {
	n := p.accepted
	p.Ledger.Move(ledger.New, ledger.Queued, n)
	p.Ledger.Move(ledger.Queued, ledger.DroppedSlow, p.dropped)
	p.accepted, p.dropped = 0, 0
	p.publication.Reset()
	return n
}
