package push

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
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

	// Allows reports whether a key may be told of a message now. The Admission is nil if the stored subscription
	// lacks one.
	Allows func(ctx context.Context, to Key, a *Admission, m *Message) (bool, error)

	// Read returns the entry that is stored under the number of a message, or nil.
	Read func(ctx context.Context, to Key, m *Message) (*inbox.Entry, error)

	// Forward passes messages to the node that has a device's session or, without a device, the key's primary session.
	// It returns false if no other node has that.
	Forward func(to Key, device Device, m *Message, count int) bool

	// ReadsElsewhere reports whether another node has a primary session of a key that reads letters.
	ReadsElsewhere func(Key) bool
}

// A Scheduler is safe for concurrent use. Only Sweep and Stop block. Its lock is a leaf, except for that of the Table.
type Scheduler struct {
	Config
	courier

	ctx     context.Context // of the requests
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu          sync.Mutex
	sessions    sessions
	letters     map[place]*heldLetters
	subscribers map[Target]*subscriber
	gates       gates
	stopped     bool
}

type subscriber struct {
	backlog
	holder  Session     // as of the last step; may be nil
	timer   *time.Timer // may be nil
	request *request    // nil unless one is waiting or running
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
	s.courier = courier{
		config: &s.Config, warnings: newWarnings(s.Table.log),
		finder: finder{read: s.Read, recent: make(map[position]*lookup)},
	}
	s.Table.onChange = s.subscriptionsChanged
	return s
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
			if key != m.From && s.Table.get(p).wants(p, m) {
				s.mu.Lock()
				s.notifyPlace(p, m, 1)
				s.mu.Unlock()
			}
		}
	}
}

// NotifyDevices reports an entry of a device log to the devices of its author, which need not have listed that log.
func (s *Scheduler) NotifyDevices(m *Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notifyPlace(place{m.From, true}, m, 1)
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
	if sub.add(m, count, time.Now()) {
		s.step(to, sub)
	}
}

// subscriptionsChanged sends what has waited for a new endpoint. It also releases what waits for the subscriptions that a key
// no longer has, since the Table has stopped counting it.
func (s *Scheduler) subscriptionsChanged(key Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopped {
		s.keyChanged(key)
	}
}

// step does what is due for a subscriber, and sets its timer. The caller holds mu.
func (s *Scheduler) step(to Target, sub *subscriber) {
	if sub.timer != nil {
		sub.timer.Stop()
	}
	if s.subscribers[to] != sub {
		return
	}
	now, r := time.Now(), s.Table.record(to)
	if r == nil || r.isSilenced() {
		s.forget(to, sub)
		return
	}
	session := s.holder(to.Key, r)
	if session != sub.holder {
		sub.holder = session
		sub.sessionChanged(now)
	}
	if sub.request != nil {
		return
	}
	sub.setEndpoint(r.Endpoint, now)
	if r.State == gone && session != nil { // the device gets its messages anyway
		sub.answered(sub.total, now)
	}
	if r.State == gone || sub.isEmpty() {
		return
	}
	if s.stopped {
		if !now.Before(sub.blockedUntil()) {
			s.request(to, sub, r)
		}
		return
	}
	switch action, until := sub.next(now, session != nil); action {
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

// forget drops a subscriber and its request, unless that is running. The caller holds mu.
func (s *Scheduler) forget(to Target, sub *subscriber) {
	delete(s.subscribers, to)
	if sub.request != nil {
		s.gates.withdraw(sub.request)
	}
}

// request has the next push sent as soon as the gates allow it. The caller holds mu.
func (s *Scheduler) request(to Target, sub *subscriber, r *record) {
	endpoint := r.Endpoint
	sub.request = newRequest(r, func() {
		s.running.Go(func() {
			s.send(to, sub, endpoint)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.gates.leave(sub.request)
			sub.request = nil
			s.step(to, sub)
		})
	})
	s.gates.enter(sub.request)
}

// send pushes the chat whose turn it is, unless things have changed while the request waited.
func (s *Scheduler) send(to Target, sub *subscriber, endpoint string) {
	s.mu.Lock()
	e := s.Table.get(to.place())
	r := e.inSlot(to.Slot)
	if sub.isEmpty() || r == nil || r.isSilenced() || r.Endpoint != endpoint {
		s.mu.Unlock()
		return
	}
	c := sub.choose()
	covered := c.total
	j := job{to: to.Key, record: r, message: c.latest, count: c.count(), isLast: s.stopped || sub.isLastAttempt()}
	s.mu.Unlock()

	err := errNoRequest
	if s.ctx.Err() == nil && e.wants(to.place(), j.message) {
		err = s.deliver(s.ctx, j)
	}

	s.mu.Lock()
	result := unchanged
	if errors.Is(err, errNoRequest) {
		sub.settle(c, covered, time.Now())
	} else {
		result = sub.finish(c, j.message, covered, err, time.Now())
	}
	s.mu.Unlock()
	switch result {
	case isSuspended:
		s.reportSuspension(j, err)
	case isRestored:
		s.reportRestoration(j)
	case isGone:
		_ = s.Table.setGone(s.ctx, to, endpoint) // if this fails, the push is repeated in an hour, and tries again
	}
}

// Sweep renews the subscriptions of connected clients, and deletes expired ones.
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
	s.mu.Unlock()
	for _, c := range connected {
		_ = s.Table.Renew(s.ctx, c.key, c.device, nil) // the store reports its failures, and the next sweep tries again
	}
	_ = s.Table.deleteExpired(s.ctx)
}

// Stop sends the pushes that wait, whatever their time, and waits a moment for them, or until ctx is done.
// Then it closes the sender's connections.
func (s *Scheduler) Stop(ctx context.Context) {
	s.mu.Lock()
	s.releaseLetters()
	s.stopped = true
	for to, sub := range s.subscribers {
		s.step(to, sub)
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	context.AfterFunc(ctx, s.cancel)
	s.running.Wait()
	if sender, ok := s.Sender.(interface{ CloseIdleConnections() }); ok {
		sender.CloseIdleConnections()
	}
}
