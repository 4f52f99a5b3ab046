package push

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// stopTime is how long a shutdown waits for the last pushes.
const stopTime = 2 * time.Second

// A Session is the primary session of a key.
type Session interface {
	// Ping sends a PING. The session passes n to Scheduler.Answered when the PONG arrives.
	Ping(n uint64)
}

// Config holds what a Scheduler depends on.
type Config struct {
	Table  *Table
	Sender Sender
	Banned func(Key) bool

	// Forward passes messages to the node that has a key's primary session. It returns false if no other node has it.
	Forward func(to Key, m *Message, count int) bool
}

// A Scheduler is safe for concurrent use. Only Sweep and Stop block. Its lock is a leaf, except for that of the Table.
type Scheduler struct {
	Config
	Sent, Failed, Gone atomic.Uint64 // requests, by result

	ctx      context.Context // of the requests
	cancel   context.CancelFunc
	running  sync.WaitGroup
	warnings *rate.Limiter

	mu          sync.Mutex
	sessions    map[Key]Session
	subscribers map[Key]*subscriber
	gates       gates
	stopped     bool
}

type subscriber struct {
	backlog
	timer *time.Timer // may be nil
	busy  bool        // a request is waiting or running
}

// NewScheduler returns a Scheduler, which runs goroutines only while it has work.
func NewScheduler(config Config) *Scheduler {
	s := &Scheduler{Config: config, sessions: make(map[Key]Session), subscribers: make(map[Key]*subscriber), gates: make(gates)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.warnings = rate.NewLimiter(rate.Every(time.Minute), 3)
	return s
}

// NewMessage returns a Message with its own copy of the frame, if that can fit into a push.
func NewMessage(from Key, id [16]byte, frame []byte, accepted time.Time) *Message {
	m := &Message{From: from, ID: id, Accepted: accepted}
	if len(frame) <= MaxFrame {
		m.Frame = bytes.Clone(frame)
	}
	return m
}

// Wants reports whether a key gets pushes for the letters of a sender.
func (s *Scheduler) Wants(to, from Key) bool {
	r := s.Table.get(to)
	return r != nil && r.State == "" && !contains(r.Muted, from[:])
}

// Notify reports count messages for a key, of which m is the latest.
func (s *Scheduler) Notify(to Key, m *Message, count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}
	sub := s.subscribers[to]
	if sub == nil {
		sub = new(subscriber)
		s.subscribers[to] = sub
	}
	wasEmpty := sub.count() == 0
	if sub.add(m, count, time.Now()); wasEmpty {
		s.step(to, sub)
	}
}

// NotifyMembers reports an entry to those members who have listed its log, except its author.
func (s *Scheduler) NotifyMembers(members iter.Seq[Key], m *Message) {
	for key := range members {
		if r := s.Table.get(key); r != nil && r.State == "" && key != m.From && contains(r.Logs, m.Log) {
			s.Notify(key, m, 1)
		}
	}
}

// Connect registers a key's new primary session.
func (s *Scheduler) Connect(key Key, session Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions[key] = session
	s.sessionChanged(key)
}

// Disconnect undoes Connect, unless another session has taken over.
func (s *Scheduler) Disconnect(key Key, session Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sessions[key] == session {
		delete(s.sessions, key)
		s.sessionChanged(key)
	}
}

func (s *Scheduler) sessionChanged(key Key) {
	if sub := s.subscribers[key]; sub != nil {
		sub.sessionChanged(time.Now())
		s.step(key, sub)
	}
}

// Answered reports the PONG for a call of Session.Ping.
func (s *Scheduler) Answered(key Key, n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sub := s.subscribers[key]; sub != nil {
		sub.settle(n, time.Now())
		s.step(key, sub)
	}
}

// step does what is due for a subscriber, and sets its timer. The caller holds mu.
func (s *Scheduler) step(key Key, sub *subscriber) {
	if sub.timer != nil {
		sub.timer.Stop()
	}
	if sub.busy || sub.count() == 0 || s.stopped {
		return
	}
	now, r, session := time.Now(), s.Table.get(key), s.sessions[key]
	if r == nil || r.State != "" {
		sub.settle(sub.total, now)
		return
	}
	switch action, until := sub.next(now, r.Endpoint, session != nil); action {
	case wait:
		sub.timer = time.AfterFunc(until.Sub(now), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.step(key, sub)
		})
	case ping:
		n := sub.total
		s.running.Go(func() { session.Ping(n) })
		s.step(key, sub)
	case send:
		s.request(key, sub, r)
	}
}

func (s *Scheduler) request(key Key, sub *subscriber, r *record) {
	var q *request
	sub.busy, q = true, newRequest(r, func() {
		m, n, count := sub.latest, sub.total, sub.count() // more may have come while it waited
		s.running.Go(func() {
			s.send(key, sub, r, m, n, count)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.gates.leave(q)
			sub.busy = false
			if s.step(key, sub); s.stopped && sub.total > n {
				s.flush(key, sub)
			}
		})
	})
	s.gates.enter(q)
}

// send pushes the first n messages of a subscriber, of which count are not settled.
func (s *Scheduler) send(key Key, sub *subscriber, r *record, m *Message, n uint64, count int) {
	if current := s.Table.get(key); count == 0 || current == nil || current.Endpoint != r.Endpoint {
		return // things have changed while the request waited
	}
	if s.ctx.Err() != nil || s.Banned(key) || !m.Forwarded && s.Forward(key, m, count) {
		s.mu.Lock()
		defer s.mu.Unlock()
		sub.settle(n, time.Now())
		return
	}
	err := s.Sender.Send(s.ctx, &r.Subscription, key, m, count)
	s.mu.Lock()
	state := sub.finish(n, err, time.Now())
	s.mu.Unlock()
	switch {
	case err == nil:
		s.Sent.Add(1)
	case state == gone:
		s.Gone.Add(1)
	default:
		if failed := s.Failed.Add(1); s.warnings.Allow() {
			s.Table.log.Warn("a push has failed; the message stays at the relay", "host", r.host, "err", err, "failures", failed)
		}
	}
	if state != "" {
		_ = s.Table.edit(s.ctx, key, func(current *record) { // after a failure, the next push tries again
			if current.Endpoint == r.Endpoint {
				current.State = state
			}
		})
	}
}

// flush sends a subscriber's last push before a shutdown. The caller holds mu.
func (s *Scheduler) flush(key Key, sub *subscriber) {
	if r := s.Table.get(key); r != nil && r.State == "" && !sub.busy && sub.count() > 0 && time.Now().After(sub.pausedUntil) {
		s.request(key, sub, r)
	}
}

// Sweep renews the subscriptions of connected keys, deletes expired ones, and forgets their backlogs.
func (s *Scheduler) Sweep() {
	s.mu.Lock()
	connected := slices.Collect(maps.Keys(s.sessions))
	maps.DeleteFunc(s.subscribers, func(key Key, sub *subscriber) bool { return !sub.busy && sub.count() == 0 && s.Table.get(key) == nil })
	s.mu.Unlock()
	for _, key := range connected {
		_ = s.Table.Renew(s.ctx, key) // the store reports its failures, and the next sweep tries again
	}
	_ = s.Table.deleteExpired(s.ctx)
}

// Stop sends the pushes that wait, whatever their time, and waits a moment for them, or until ctx is done.
func (s *Scheduler) Stop(ctx context.Context) {
	s.mu.Lock()
	wasStopped := s.stopped
	s.stopped = true
	for key, sub := range s.subscribers {
		if s.step(key, sub); !wasStopped {
			s.flush(key, sub)
		}
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	context.AfterFunc(ctx, s.cancel)
	s.running.Wait()
}
