package fanout

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

// TopicsConfig holds what Topics depends on.
type TopicsConfig struct {
	Context context.Context // Context is used for calls to State.
	State   inbox.State     // persists retained values; may be nil
	Tasks   *tasks.Group
	Log     *slog.Logger
	Limited func(limit string) // reports a server-wide limit
	Failed  func(what string)  // counts a failure of State

	// Shared means that several servers make the same changes to retained values, which therefore
	// cannot be refused any more. State must be nil. See replica.go.
	Shared bool

	Resending msg.Realm // the realm whose clients resend a publication until they have its receipt

	// See relay.Limits.
	RetainedValues int
	RetainedBytes  int64
	FlushBytes     int
}

// Topics holds the subscriptions and retained values of a server. It is safe for concurrent use.
//
// A new subscriber gets each value exactly once, either retained or live. A publication records in its topic's
// retained value the version of the subscription tree that it was matched against, and a replay skips the values
// whose version includes its own subscription. Publications and replays both hold the topic's lock, which also makes
// all subscribers see the same order, ending with the retained value. Topics without a retained value are not locked.
// A value that a full queue drops is replayed; see lostvalues.go.
//
// The locks are taken in this order: a topic's lock, then one of the tree, retainedValues.mu and
// replayQueue.mu.
type Topics struct {
	config    TopicsConfig
	spaces    spaces
	retained  retainedValues
	histories histories
	hits      sync.Pool // hits holds *[]pubsub.Hit[*Member] values.
}

// NewTopics returns topics without retained values; see Load.
func NewTopics(config TopicsConfig) *Topics {
	t := &Topics{config: config}
	t.hits.New = func() any { return new([]pubsub.Hit[*Member]) }
	t.retained.config = &t.config
	t.retained.histories = &t.histories
	t.histories.config = &t.config
	t.histories.reset()
	if config.State != nil {
		t.retained.store = &valueStore{config: &t.config, spaces: &t.spaces, histories: &t.histories}
	}
	return t
}

// Load reads the retained values from config.State, if there is one. There must be no subscribers or publishers.
func (t *Topics) Load() error {
	if t.config.State == nil {
		return nil
	}
	err := t.Reload(t.config.State)
	if err != nil {
		t.config.Failed("state: retained values not read")
	}
	return err
}

// Subscribe adds a subscription with a valid filter, and starts replaying the retained values that
// match it. confirm, if not nil, is called under the tree's lock.
func (t *Topics) Subscribe(m *Member, filter msg.Address, confirm func()) error {
	sp := t.spaces.get(filter.Realm)
	if !sp.tree.Has(m, filter.Name) {
		short := isShort(filter.Name)
		if !m.hasRoomForFilter(short) {
			return m.exceeded("Subscriptions", nil)
		}
		if short {
			m.short++
		}
	}
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	if !slices.Contains(m.spaces, sp) {
		m.spaces = append(m.spaces, sp)
	}
	if m.topics == nil {
		m.topics = t
	}
	version := sp.tree.Subscribe(m, filter.Name, func() {
		if confirm != nil {
			confirm()
		}
		m.Queue.RenewGaps()
	})
	if found, next := sp.values.Topics(nil, filter.Name, "", scanBatch); len(found) == 0 && next == "" {
		return nil
	}
	if m.replays.add(filter, version) {
		t.config.Tasks.Go(replayer{m}.run)
	}
	return nil
}

// maxShortFilter is the size of a short filter in bytes. A blinded name with two levels has 45.
const maxShortFilter = 48

// isShort reports whether a filter counts as a fraction of a subscription. With two levels, it needs at most
// one node of the tree, and only a few such filters can match the same topic.
func isShort(filter string) bool {
	return len(filter) <= maxShortFilter && strings.Count(filter, "/") < 2
}

// hasRoomForFilter reports whether m may subscribe to one more filter.
func (m *Member) hasRoomForFilter(short bool) bool {
	perSubscription := max(m.Limits.ShortFilters, 1)
	used := m.short/perSubscription - m.short
	for _, sp := range m.spaces {
		used += sp.tree.Count(m)
	}
	if !short && m.short%perSubscription != 0 { // only a short filter fits into a partly used subscription
		used++
	}
	return !reached(used, m.Limits.Subscriptions)
}

// Unsubscribe removes a subscription, if m has it.
func (t *Topics) Unsubscribe(m *Member, filter msg.Address) {
	if t.spaces.get(filter.Realm).tree.Unsubscribe(m, filter.Name) && isShort(filter.Name) {
		m.short--
	}
	m.replays.cancel(filter)
}

// UnsubscribeAll removes the subscriptions of a member whose connection is ending.
func (t *Topics) UnsubscribeAll(m *Member) {
	for _, sp := range m.spaces {
		sp.tree.UnsubscribeAll(m)
	}
	m.short = 0
}

// Retain selects how a publication affects the retained value of its topic. See relay.Retain.
type Retain uint8

const (
	RetainNo Retain = iota
	RetainValue
	RetainClear
)

// Publish sends m to the subscribers of the valid topic m.To, and returns their number. It drops m if m is a resend
// of an earlier change to the retained value.
func (t *Topics) Publish(p *Publisher, m *msg.Message, retain Retain) (int, *msg.Refusal) {
	if p.Flusher.Hold() {
		defer p.Flusher.Release()
	}
	sp, topic := t.spaces.get(m.To.Realm), m.To.Name
	lock := sp.topicLock(topic)
	if retain != RetainNo {
		digest := t.histories.digestOf(m)
		lock.Lock()
		defer lock.Unlock()
		if !t.config.Shared && t.histories.has(m.To, digest) { // a shared change is not dropped here, since it is already stored
			return 0, nil
		}
		if refusal := t.retained.change(sp, m, retain, digest, fairshare.SourceOf(p.Conn)); refusal != nil {
			return 0, refusal
		}
	}
	buffer := t.hits.Get().(*[]pubsub.Hit[*Member])
	hits, version, steps := sp.tree.MatchSteps((*buffer)[:0], topic)
	v, isRetained := sp.values.Get(topic)
	if isRetained && retain == RetainNo {
		lock.Lock()
		defer lock.Unlock()
		hits, version = sp.tree.Match(hits[:0], topic) // again, now that the order is fixed
		v, isRetained = sp.values.Get(topic)
	}
	if isRetained {
		v.liveVersion = version
	}
	p.begin(m)
	if isRetained && retain == RetainValue {
		p.publication.Serial = v.serial
	}
	p.Meter.add(steps - len(hits) - 1) // push counts the recipients, and every match visits the root
	for _, hit := range hits {
		p.push(hit.Subscriber, msg.Address{Realm: sp.realm, Name: hit.Filter}, &Options{})
	}
	clear(hits)
	*buffer = hits
	t.hits.Put(buffer)
	return p.end(), nil
}

// Erase clears the retained values of a publisher, and returns their number.
func (t *Topics) Erase(publisher msg.Address) (n int) {
	for _, sp := range t.spaces.byRealm.Range {
		sp := sp.(*space)
		t.retained.each(sp, publisher, func(topic string) {
			t.retained.clear(sp, topic)
			n++
		})
	}
	return n
}

// Lookup reports whether a topic has a retained value, and how many subscribers it has.
func (t *Topics) Lookup(topic msg.Address) (retained bool, subscribers int) {
	sp := t.spaces.get(topic.Realm)
	_, retained = sp.values.Get(topic.Name)
	hits, _ := sp.tree.Match(nil, topic.Name)
	return retained, len(hits)
}
