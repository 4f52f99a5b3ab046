package relay

import (
	"strings"

	"github.com/sotto-relay/sotto/relay/internal/fanout"
)

// Retain selects how a publication affects the retained value of its topic.
type Retain uint8

const (
	RetainNo    = Retain(fanout.RetainNo)    // leave it unchanged
	RetainValue = Retain(fanout.RetainValue) // replace it with this publication
	RetainClear = Retain(fanout.RetainClear) // delete it
)

// Subscribe subscribes the session to the topics that match filter. It receives each
// publication once, even if several of its filters match. confirm, if not nil, is called
// before any publication can arrive. It runs under a lock and must call nothing but
// [Port.Reply].
//
// Retained values follow, in byte order of their topics and as fast as the peer reads,
// except for those superseded by a live publication. Subscribing to the same filter again
// resends them, but adds no second subscription.
//
// The error is a [*Refusal], with CodeInvalidFilter or CodeQuota, or from the policy.
func (p *Port) Subscribe(filter Address, confirm func()) error {
	if !p.binding.topics.ValidFilter(filter.Name) {
		p.Limited(topicLimit(filter.Name, &p.binding.limits))
		return &Refusal{Code: CodeInvalidFilter}
	}
	if !p.auth.current().Topics.maySubscribe(filter.Name) {
		return errTopicDenied
	}
	if r := p.askToJoin(hookSubscribe, p.server.Policy.Subscribe, filter); r != nil {
		return r
	}
	return p.server.topics.Subscribe(p.member(), filter, confirm)
}

// Unsubscribe removes the subscription to filter, if there is one. Concurrent publications
// may still arrive.
func (p *Port) Unsubscribe(filter Address) { p.server.topics.Unsubscribe(p.member(), filter) }

// PublishTopic sets m.From, sends m to the subscribers of the topic m.To, which may include this session, and returns
// their number. Nothing is stored for offline clients. A subscriber whose outbox is full loses its oldest publications,
// first those that matched by a wildcard. They are counted in [Stats], and the subscriber gets a NoticeGap for each
// affected filter. A retained value that the subscriber has lost is sent again when the outbox has drained. Changes to
// the retained value, selected by r, are written to Server.State asynchronously. For a cluster, see [Port.Publish].
//
// The error is a [*Refusal], with CodeInvalidTopic, CodeRetainedFull or CodeOverloaded (too
// many pending writes to the State), or from the policy. After an error, nothing has been
// sent.
func (p *Port) PublishTopic(m *Message, r Retain) (n int, err error) {
	m.From = p.Address()
	var refusal *Refusal
	if !p.binding.topics.ValidTopic(m.To.Name) {
		p.Limited(topicLimit(m.To.Name, &p.binding.limits))
		refusal = &Refusal{Code: CodeInvalidTopic}
	} else if !p.auth.current().Topics.mayPublish(m.To.Name) {
		refusal = errTopicDenied
	} else if refusal = p.askToPublish(m); refusal == nil {
		n, refusal = p.server.backend.topics.publish(p, m, fanout.Retain(r))
	}
	if refusal != nil {
		p.server.ledger.Refuse(refusal.Code)
		return 0, refusal
	}
	return n, nil
}

// EraseRetained clears the retained values published by the session's address and returns
// their number. Subscribers are not notified.
func (p *Port) EraseRetained() (n int) { return p.server.backend.topics.eraseRetained(p) }

// topicLimit returns the name of the limit that a topic or filter exceeds, or "".
func topicLimit(topic string, l *DialectLimits) string {
	switch {
	case len(topic) > l.TopicBytes:
		return "TopicBytes"
	case strings.Count(topic, "/") >= l.TopicLevels:
		return "TopicLevels"
	}
	return ""
}
