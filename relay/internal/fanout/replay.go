package fanout

import (
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A replay is the task of sending the retained values that match a new subscription.
type replay struct {
	filter  msg.Address
	version uint64 // version is the version of the tree once the subscription was added.
	next    string // the first topic not examined yet; owned by the replayer
}

// A replayQueue holds a member's replays, at most one per filter. It is safe for concurrent use.
type replayQueue struct {
	mu      sync.Mutex
	replays []*replay   // the first one is in progress
	lost    *lostValues // nil if there are none
	running bool        // there is a replayer
}

// add queues a replay, or restarts it. It reports whether the caller must start a replayer.
func (q *replayQueue) add(filter msg.Address, version uint64) (start bool) {
	filter.Name = strings.Clone(filter.Name) // it may point into a read buffer
	r := &replay{filter: filter, version: version}
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.IndexFunc(q.replays, func(r *replay) bool { return r.filter == filter }); i >= 0 {
		q.replays[i] = r
	} else {
		q.replays = append(q.replays, r)
	}
	start, q.running = !q.running, true
	return start
}

func (q *replayQueue) cancel(filter msg.Address) {
	q.remove(func(r *replay) bool { return r.filter == filter })
}

func (q *replayQueue) remove(selected func(*replay) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.replays = slices.DeleteFunc(q.replays, selected)
}

// next returns the replay in progress. If there is none, it takes and returns the lost values. If both results are
// nil, the replayer must end.
func (q *replayQueue) next() (r *replay, lost *lostValues) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.replays) > 0 {
		return q.replays[0], nil
	}
	lost = q.lost
	q.replays, q.lost = nil, nil
	q.running = lost != nil
	return nil, lost
}

// Replaying reports whether retained values are being sent to m.
func (m *Member) Replaying() bool {
	m.replays.mu.Lock()
	defer m.replays.mu.Unlock()
	return m.replays.running
}

// A replayer is the goroutine that works through a member's replays, as fast as the peer reads.
type replayer struct{ member *Member }

func (p replayer) run() {
	for more := true; more; {
		switch r, lost := p.member.replays.next(); {
		case r != nil:
			more = p.advance(r)
		case lost != nil:
			more = p.sendLost(lost)
		default:
			more = false
		}
	}
}

// advance sends the next batch of a replay. It returns false if the connection ends.
func (p replayer) advance(r *replay) bool {
	sp := p.member.topics.spaces.get(r.filter.Realm)
	var topics []string
	topics, r.next = sp.scan(nil, r.filter.Name, r.next)
	if !p.send(topics, func(topic string) sendq.Result { return p.push(sp, r, topic) }) {
		return false
	}
	if r.next == "" {
		p.member.replays.remove(func(other *replay) bool { return other == r })
	}
	return true
}

// send calls push for each topic when the queue has room. push returns Unfit if there is nothing to send.
// send returns false if the connection ends.
func (p replayer) send(topics []string, push func(topic string) sendq.Result) bool {
	queue, ctx := p.member.Queue, p.member.Conn.Context()
	progress := queue.Progress(sendq.ReplayWaiter)
	defer queue.EndProgress(sendq.ReplayWaiter)
	mustFlush := false
	for len(topics) > 0 && ctx.Err() == nil {
		result := sendq.Full
		if p.hasRoom() {
			result = push(topics[0])
		}
		switch {
		case result == sendq.Stopped:
			return false
		case result != sendq.Full && result != sendq.NoCredit:
			mustFlush = mustFlush || result == sendq.NeedsFlush
			topics = topics[1:]
		case mustFlush:
			mustFlush = false
			queue.Flush()
		default:
			select {
			case <-progress:
			case <-ctx.Done():
			}
		}
	}
	if mustFlush {
		queue.Flush()
	}
	return ctx.Err() == nil
}

// hasRoom reports whether the replay may queue another value. It leaves half of the queue for live messages.
func (p replayer) hasRoom() bool {
	s := p.member.Queue.Status()
	return s.Messages == 0 || !s.HalfFull && s.Bytes < p.member.topics.config.FlushBytes
}

// push queues the value of a topic, unless a live publication has superseded it.
func (p replayer) push(sp *space, r *replay, topic string) sendq.Result {
	lock := sp.topicLock(topic)
	lock.Lock()
	defer lock.Unlock()
	v, ok := sp.values.Get(topic)
	if !ok || v.liveVersion >= r.version {
		return sendq.Unfit
	}
	queue := &p.member.replays
	queue.mu.Lock() // so that nothing follows the end of the subscription
	defer queue.mu.Unlock()
	if !slices.Contains(queue.replays, r) {
		return sendq.Unfit
	}
	return p.pushValue(sp, topic, v)
}

// pushValue queues the current value of a topic. The caller holds the topic's lock.
func (p replayer) pushValue(sp *space, topic string, v *value) sendq.Result {
	return p.member.Queue.PushRetained(&msg.Message{
		To: msg.Address{Realm: sp.realm, Name: topic}, From: v.from, ID: v.id,
		Form: v.form, Flags: v.flags, Data: v.data, Retained: true,
	})
}
