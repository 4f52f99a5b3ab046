package push

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// stopTime is how long a shutdown waits for the last pushes.
const stopTime = 2 * time.Second

// slots is the number of subscriptions that a key can have: one for each device, and one that names none.
const slots = maxDevices + 1

// A Target names a subscription. Slot 0 has the one without a device.
type Target struct {
	Key  Key
	Slot uint8
}

func (to Target) place() place { return place{to.Key, to.Slot != 0} }

// Config holds what a Scheduler depends on.
type Config struct {
	Table  *Table
	Sender Sender
	Banned func(Key) bool

	// Forward passes messages to the node that has a device's session or, without a device, the key's primary session.
	// It returns false if no other node has that.
	Forward func(to Key, device Device, m *Message, count int) bool

	// ReadsElsewhere reports whether another node has a primary session of a key that reads letters.
	ReadsElsewhere func(Key) bool

	// IsStored reports whether a letter is still in a key's inbox. If in doubt, it returns true.
	IsStored func(ctx context.Context, to Key, seq uint64) bool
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
	sessions    sessions
	letters     map[place]*heldLetters
	subscribers map[Target]*subscriber
	gates       gates
	stopped     bool
}

type subscriber struct {
	backlog
	holder Session     // as of the last step; may be nil
	timer  *time.Timer // may be nil
	busy   bool        // a request is waiting or running
}

// NewScheduler returns a Scheduler, which runs goroutines only while it has work.
func NewScheduler(config Config) *Scheduler {
	s := &Scheduler{
		Config:      config,
		sessions:    sessions{primary: make(map[Key]Session), named: make(map[Key][]namedSession)},
		letters:     make(map[place]*heldLetters),
		subscribers: make(map[Target]*subscriber),
		gates:       make(gates),
	}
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

// NotifyForwarded takes what another node has passed to Config.Forward.
func (s *Scheduler) NotifyForwarded(key Key, device Device, m *Message, count int) {
	if r := s.Table.get(place{key, device != Device{}}).ofDevice(device); r != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.notify(key, r, m, count)
	}
}

// NotifyMembers reports an entry to those members who have listed its log, except its author.
func (s *Scheduler) NotifyMembers(members iter.Seq[Key], m *Message) {
	for key := range members {
		for _, p := range placesOf(key) {
			if key != m.From && s.Table.get(p).wants(m) {
				s.mu.Lock()
				s.notifyPlace(p, m, 1)
				s.mu.Unlock()
			}
		}
	}
}

// notifyPlace adds count messages, of which m is the latest, to the backlogs that want m. The caller holds mu.
func (s *Scheduler) notifyPlace(p place, m *Message, count int) {
	for _, r := range s.Table.recipients(p, m) {
		s.notify(p.key, r, m, count)
	}
}

func (s *Scheduler) notify(key Key, r *record, m *Message, count int) {
	if s.stopped {
		return
	}
	to := Target{key, r.Slot}
	sub := s.subscribers[to]
	if sub == nil {
		sub = &subscriber{holder: s.holder(key, r)}
		s.subscribers[to] = sub
	}
	wasEmpty := sub.count() == 0
	sub.add(m, count, time.Now())
	if wasEmpty {
		s.step(to, sub)
	}
}

// step does what is due for a subscriber, and sets its timer. The caller holds mu.
func (s *Scheduler) step(to Target, sub *subscriber) {
	if sub.timer != nil {
		sub.timer.Stop()
	}
	now, r := time.Now(), s.Table.record(to)
	session := s.holder(to.Key, r)
	if session != sub.holder {
		sub.holder = session
		sub.sessionChanged(now)
	}
	if sub.busy || sub.count() == 0 || s.stopped {
		return
	}
	if r == nil || r.State != "" {
		sub.settle(sub.total, now)
		return
	}
	switch action, until := sub.next(now, r.Endpoint, session != nil); action {
	case wait:
		sub.timer = time.AfterFunc(until.Sub(now), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.step(to, sub)
		})
	case ping:
		n := uint64(to.Slot)<<slotShift | sub.total
		s.running.Go(func() { session.Ping(n) })
		s.step(to, sub)
	case send:
		s.request(to, sub, r)
	}
}

func (s *Scheduler) request(to Target, sub *subscriber, r *record) {
	var q *request
	sub.busy, q = true, newRequest(r, func() {
		m, n, count := sub.latest, sub.total, sub.count() // more may have come while it waited
		s.running.Go(func() {
			s.send(to, sub, r, m, n, count)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.gates.leave(q)
			sub.busy = false
			s.step(to, sub)
			if s.stopped && sub.total > n {
				s.flush(to, sub)
			}
		})
	})
	s.gates.enter(q)
}

// send pushes the first n messages of a subscriber, of which count are not settled.
func (s *Scheduler) send(to Target, sub *subscriber, r *record, m *Message, n uint64, count int) {
	if current := s.Table.record(to); count == 0 || current == nil || current.Endpoint != r.Endpoint {
		return // things have changed while the request waited
	}
	if s.ctx.Err() != nil || s.Banned(to.Key) || !m.Forwarded && s.Forward(to.Key, r.Device, m, count) {
		s.mu.Lock()
		defer s.mu.Unlock()
		sub.settle(n, time.Now())
		return
	}
	err := s.Sender.Send(s.ctx, &r.Subscription, to.Key, m, count)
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
		_ = s.Table.setState(s.ctx, to, r.Endpoint, state) // after a failure, the next push tries again
	}
}

// flush sends a subscriber's last push before a shutdown. The caller holds mu.
func (s *Scheduler) flush(to Target, sub *subscriber) {
	if r := s.Table.record(to); r != nil && r.State == "" && !sub.busy && sub.count() > 0 && time.Now().After(sub.pausedUntil) {
		s.request(to, sub, r)
	}
}

// Sweep renews the subscriptions of connected clients, deletes expired ones, and forgets their backlogs.
func (s *Scheduler) Sweep() {
	type client struct {
		key    Key
		device Device
	}
	var connected []client
	s.mu.Lock()
	for key := range s.sessions.primary {
		connected = append(connected, client{key: key})
	}
	for key, named := range s.sessions.named {
		for _, n := range named {
			connected = append(connected, client{key, n.device})
		}
	}
	maps.DeleteFunc(s.subscribers, func(to Target, sub *subscriber) bool {
		return !sub.busy && sub.count() == 0 && s.Table.record(to) == nil
	})
	s.mu.Unlock()
	for _, c := range connected {
		_ = s.Table.Renew(s.ctx, c.key, c.device) // the store reports its failures, and the next sweep tries again
	}
	_ = s.Table.deleteExpired(s.ctx)
}

// Stop sends the pushes that wait, whatever their time, and waits a moment for them, or until ctx is done.
func (s *Scheduler) Stop(ctx context.Context) {
	s.mu.Lock()
	wasStopped := s.stopped
	s.releaseLetters()
	s.stopped = true
	for to, sub := range s.subscribers {
		s.step(to, sub)
		if !wasStopped {
			s.flush(to, sub)
		}
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	context.AfterFunc(ctx, s.cancel)
	s.running.Wait()
}
