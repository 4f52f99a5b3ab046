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
	space   *space
	filter  msg.Address
	version uint64 // of the tree, with the subscription
	next    string // the first topic not examined yet; owned by the replayer
}

// A replayQueue holds a member's replays, at most one per filter. It is safe for concurrent use.
type replayQueue struct {
	mu      sync.Mutex
	replays []*replay // the first one is in progress
	running bool      // there is a replayer
}

// add queues a replay, or restarts it. It reports whether the caller must start a replayer.
func (q *replayQueue) add(sp *space, filter msg.Address, version uint64) (start bool) {
	filter.Name = strings.Clone(filter.Name) // it may point into a read buffer
	r := &replay{space: sp, filter: filter, version: version}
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

// current returns the replay in progress. If it returns nil, the replayer must end.
func (q *replayQueue) current() *replay {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.replays) == 0 {
		q.replays, q.running = nil, false
		return nil
	}
	return q.replays[0]
}

// Replaying reports whether retained values are being sent to m.
func (m *Member) Replaying() bool {
	m.replays.mu.Lock()
	defer m.replays.mu.Unlock()
	return m.replays.running
}

// A replayer is the goroutine that works through a member's replays, as fast as the peer reads.
type replayer struct {
	member *Member
	config *TopicsConfig
}

func (p replayer) run() {
	queue := &p.member.replays
	var topics []string
	for r := queue.current(); r != nil; r = queue.current() {
		topics, r.next = r.space.scan(topics[:0], r.filter.Name, r.next)
		if !p.send(r, topics) {
			return
		}
		if r.next == "" {
			queue.remove(func(other *replay) bool { return other == r })
		}
	}
}

// send queues the values of topics, waiting for room. It returns false if the connection ends.
func (p replayer) send(r *replay, topics []string) bool {
	queue, ctx := p.member.Queue, p.member.Conn.Context()
	progress := queue.Progress(sendq.ReplayWaiter)
	defer queue.EndProgress(sendq.ReplayWaiter)
	mustFlush := false
	for len(topics) > 0 && ctx.Err() == nil {
		switch result := p.push(r, topics[0]); {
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

// push queues the value of a topic. It returns Unfit if there is nothing to send.
func (p replayer) push(r *replay, topic string) sendq.Result {
	// Half of the queue is left for live messages.
	if s := p.member.Queue.Status(); s.Messages > 0 && (s.HalfFull || s.Bytes >= p.config.FlushBytes) {
		return sendq.Full
	}
	lock := r.space.topicLock(topic)
	lock.Lock()
	defer lock.Unlock()
	v, ok := r.space.values.Get(topic)
	if !ok || v.liveVersion >= r.version {
		return sendq.Unfit
	}
	queue := &p.member.replays
	queue.mu.Lock() // so that nothing follows the end of the subscription
	defer queue.mu.Unlock()
	if !slices.Contains(queue.replays, r) {
		return sendq.Unfit
	}
	return p.member.Queue.PushRetained(&msg.Message{
		To: msg.Address{Realm: r.space.realm, Name: topic}, From: v.from, ID: v.id,
		Form: v.form, Flags: v.flags, Data: v.data, Retained: true,
	})
}
