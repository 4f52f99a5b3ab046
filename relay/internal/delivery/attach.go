package delivery

import (
	"errors"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

// MaxSecondaries limits the secondary sessions of one address. Standby sessions count in either role.
const MaxSecondaries = 64

// Errors that are wrapped in the refusal of a claim.
var (
	ErrInUse     = errors.New(reason.InUse)
	ErrOutranked = errors.New("relay: the address is held with stronger credentials")
)

// Replaced returns the reason for closing a session that has lost its address to another.
func Replaced() *msg.Refusal {
	return &msg.Refusal{Code: msg.CodeReplaced, Reason: "replaced by a newer login"}
}

// TooManySecondaries returns the refusal of a claim beyond MaxSecondaries.
func TooManySecondaries() *msg.Refusal {
	return &msg.Refusal{Code: msg.CodeQuota, Reason: "too many sessions with this key; close some of them"}
}

// TooManyTakeovers returns the refusal of a claim beyond the limit on takeovers.
func TooManyTakeovers(interval time.Duration) *msg.Refusal {
	return &msg.Refusal{Code: msg.CodeOverloaded, Reason: "sessions keep replacing one another", RetryAfter: interval}
}

// A Claim is a session's request for an address. See relay.Claim for the fields.
type Claim struct {
	Address  msg.Address
	Greeting []byte
	Kind     transport.Kind
	Confirm  func(queued int)

	// Rank orders claims in time. A claim cannot replace one with a higher rank, unless it is Latest.
	Rank     uint64
	Latest   bool
	Weak     bool
	Strength uint8

	Reject, Share, Secondary, Unproven bool

	Standby standby.Rank // requires Secondary
	Peer    pool.Peer    // Peer is required for standby.Working.

	// Granted means that the servers which share the inbox have decided the claim. The session then replaces no other
	// session. Unless Consumes is set, it gets only copies until it is promoted. Unless Works is set, a worker gets
	// no jobs until StartWorking is called.
	Granted, Consumes, Works bool

	counted bool // counted is set if the claim has been counted against the limit on takeovers.
}

// standing is what a session's claim is worth against later ones.
type standing struct {
	rank     uint64
	weak     bool
	strength uint8
	standby  standby.Rank
}

// A Standing describes the session that consumes an inbox, on whichever server it is.
type Standing struct {
	Weak, Unproven bool
	Strength       uint8
}

// Refuses returns the reason why c can neither replace the session nor share its address, or nil.
func (s Standing) Refuses(c *Claim) *msg.Refusal {
	switch {
	case c.Weak && !s.Weak:
		return &msg.Refusal{Code: msg.CodeDenied, Reason: "a weaker login cannot take over"}
	case c.Strength < s.Strength:
		return &msg.Refusal{Code: msg.CodeDenied, Reason: ErrInUse.Error(), Err: ErrOutranked}
	case c.Reject && !s.Unproven:
		return &msg.Refusal{Code: msg.CodeDenied, Reason: ErrInUse.Error(), Err: ErrInUse}
	}
	return nil
}

// contest returns the reason why s cannot have the address, or nil. The caller holds mu.
func (rc *recipient) contest(s *Session, c *Claim) *msg.Refusal {
	holder := rc.consumer
	switch {
	case holder == nil || c.Secondary || c.Granted:
		return nil
	case holder.isWorker():
		return PoolRefuses()
	case holder.isStandby():
		return StandbyRefuses(c)
	case !c.Latest && c.Rank < holder.standing.rank:
		// The network or the policy delayed this login, and its client has connected again since.
		return Replaced()
	}
	held := Standing{Weak: holder.standing.weak, Strength: holder.standing.strength, Unproven: holder.queue.Status().Unproven}
	if refusal := held.Refuses(c); refusal != nil || c.Share || c.counted {
		return refusal
	}
	return rc.countTakeover(s)
}

// StandbyRefuses returns the reason why c cannot take the role from a standby session, or nil.
func StandbyRefuses(c *Claim) *msg.Refusal { return Standing{}.Refuses(&Claim{Weak: c.Weak}) }

// countTakeover applies the limit on takeovers to s. The caller holds mu.
func (rc *recipient) countTakeover(s *Session) *msg.Refusal {
	config := &rc.router.config
	if rc.takeovers == nil {
		rc.takeovers = rate.NewLimiter(rate.Every(config.TakeoverInterval), config.TakeoverBurst)
	}
	if !rc.takeovers.Allow() {
		s.conn.Limited("TakeoverBurst")
		return TooManyTakeovers(config.TakeoverInterval)
	}
	return nil
}

// attach adds s to the recipient. If s replaces a session, that one's queue is halted, its messages
// return to the inbox, and it is returned. A standby session only loses the role.
func (rc *recipient) attach(s *Session, c *Claim) (replaced *Session, err error) {
	if c.Standby != standby.None {
		return nil, rc.attachStandby(s, c)
	}
	if c.Secondary {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		return nil, rc.addSecondary(s, c)
	}
	router := rc.router
	confirm := confirmation{call: c.Confirm}
	if c.Unproven && rc.hasInbox() {
		if confirm.queued, _, err = router.config.Inbox.Count(router.config.Context, rc.addr); err != nil {
			router.config.StoreFailed(err)
			return nil, err
		}
	}
	rc.order.Lock()
	defer rc.order.Unlock()
	rc.prepareRemote()

	rc.mu.Lock()
	if refusal := rc.contest(s, c); refusal != nil {
		rc.mu.Unlock()
		return nil, refusal
	}
	s.standing = standing{rank: c.Rank, weak: c.Weak, strength: c.Strength}
	flush := s.greet(c)
	shares := rc.consumer != nil && !rc.consumer.isStandby() && c.Share
	if c.Granted {
		shares = !c.Consumes
	}
	confirm.claimed = sendq.Redate(router.start).Add(time.Since(router.start))
	if shares || c.Unproven || !rc.hasInbox() {
		confirm.send()
	}
	handover, previous := false, rc.consumer
	var surrendered []sendq.Leftover
	switch {
	case shares:
		rc.sharers = append(rc.sharers, s)
	case previous.isStandby():
		surrendered = rc.demote()
		handover = rc.setConsumer(s, confirm)
	default:
		replaced = previous
		handover = rc.setConsumer(s, confirm)
	}
	rc.mu.Unlock()

	if flush {
		s.flusher.Schedule(s.queue)
	}
	if replaced != nil {
		rc.returnToInbox(replaced, replaced.queue.Halt())
	}
	rc.returnToInbox(previous, surrendered)
	rc.endHandover(handover)
	return replaced, nil
}

// prepareRemote must be called before a new receiver reads the inbox. The caller holds order.
func (rc *recipient) prepareRemote() {
	if remote := rc.router.config.Remote(); remote != nil && !rc.hasReceiver() {
		remote.Comes(rc.addr)
	}
}

// addSecondary adds s to the secondary sessions, if there is room. The caller holds mu.
func (rc *recipient) addSecondary(s *Session, c *Claim) error {
	n := len(rc.secondaries)
	if rc.consumer.isStandby() {
		n++
	}
	if n >= MaxSecondaries {
		s.conn.Limited("SecondarySessions")
		return TooManySecondaries()
	}
	if s.greet(c) {
		s.flusher.Schedule(s.queue)
	}
	rc.secondaries = append(rc.secondaries, s)
	return nil
}

// setConsumer makes s, which may be nil, the consuming session. If it returns true, a handover has
// begun: s gets nothing live until the caller has stored what the previous consumer left, and has
// called endHandover. The caller holds order and mu.
func (rc *recipient) setConsumer(s *Session, confirm confirmation) (handover bool) {
	rc.consumer = s
	rc.skipped = nil
	rc.flow.newGeneration(rc.hasInbox())
	if s == nil || !rc.hasInbox() {
		return false
	}
	if s.isWorker() {
		if !rc.router.isShared() {
			rc.startWorkers()
		}
		return false
	}
	rc.flow.inFlight++
	rc.startReader(confirm)
	return true
}

func (rc *recipient) endHandover(begun bool) {
	if begun {
		rc.endPut(0, true)
	}
}

// remove removes s, if it is still attached. The first sharer succeeds a consumer, or else a standby
// session does, unless other servers have a say in that. The result and the locks are those of setConsumer.
func (rc *recipient) remove(s *Session) (handover bool) {
	isS := func(other *Session) bool { return other == s }
	rc.sharers = slices.DeleteFunc(rc.sharers, isS)
	rc.secondaries = slices.DeleteFunc(rc.secondaries, isS)
	if rc.consumer != s {
		return false
	}
	if s.isStandby() {
		s.conn.RoleChanged(false) // the peer is not told, since the connection is ending
	}
	if rc.router.isShared() {
		return rc.setConsumer(nil, confirmation{})
	}
	if len(rc.sharers) == 0 {
		return rc.promote(rc.nextStandby())
	}
	successor := rc.sharers[0]
	rc.sharers = slices.Delete(rc.sharers, 0, 1)
	return rc.setConsumer(successor, confirmation{})
}

// detach removes a session that is closing, and stores what is left in its queue.
func (rc *recipient) detach(s *Session) {
	rc.order.Lock()
	defer rc.order.Unlock()
	rc.mu.Lock()
	handover := rc.remove(s)
	rc.mu.Unlock()
	rc.returnToInbox(s, s.queue.Halt())
	rc.endHandover(handover)
}

// vacate removes a session that moves to another address. Messages that are being written to it are
// finished before it gets the backlog of that address.
func (rc *recipient) vacate(s *Session) {
	rc.order.Lock()
	defer rc.order.Unlock()
	rc.mu.Lock()
	var left []sendq.Leftover
	if rc.consumer == s && rc.hasInbox() {
		left = s.queue.Vacate()
		rc.ensureReader()
		s.formerReader.Store(rc.reader)
	}
	handover := rc.remove(s)
	rc.mu.Unlock()
	rc.returnToInbox(s, left)
	rc.endHandover(handover)
}

// evictWeaker records the strength of the claim of s, and closes the sessions with weaker ones.
func (rc *recipient) evictWeaker(s *Session, strength uint8) {
	if strength == 0 {
		return
	}
	rc.order.Lock()
	defer rc.order.Unlock()
	rc.mu.Lock()
	s.standing.strength = strength
	// The consumer comes last, so that no weaker session succeeds it.
	weaker := slices.DeleteFunc(append(slices.Clone(rc.sharers), rc.consumer), func(other *Session) bool {
		return other == nil || other.standing.strength >= strength
	})
	handover := false
	for _, other := range weaker {
		handover = rc.remove(other)
	}
	rc.mu.Unlock()
	for _, other := range weaker {
		rc.returnToInbox(other, other.queue.Halt())
		other.conn.End(Replaced())
	}
	rc.endHandover(handover)
}
