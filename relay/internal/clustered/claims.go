package clustered

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Claims decides which sessions have an address, across nodes.
//
// A claim adds its login to the address's set, marks the logins that it replaces, and waits until
// those have gone. A node removes a login only after the session's puts, publications and deletes
// have committed. So a client that moves to another node cannot overtake its own messages, and is
// not sent again what it has acknowledged.
type Claims struct {
	*env
	locations *Locations

	mu     sync.Mutex
	claims map[msg.Address][]*claim
}

func newClaims(e *env, locations *Locations) *Claims {
	cs := &Claims{env: e, locations: locations, claims: make(map[msg.Address][]*claim)}
	e.sets.OnChange(cluster.Sessions, func(a msg.Address) {
		locations.forget(a)
		if len(cs.local(a)) > 0 {
			e.sets.Later(sessionsOf(a), cs.refresh)
		}
	})
	e.bus.OnGone(func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		for a, claims := range cs.claims {
			if slices.ContainsFunc(claims, (*claim).dependsOnOthers) {
				e.sets.Later(sessionsOf(a), cs.refresh)
			}
		}
	})
	return cs
}

func sessionsOf(a msg.Address) cluster.Set { return cluster.Set{Kind: cluster.Sessions, Name: a} }

// Claim gives s the address that c asks for. If s has another, vacate is called to leave that, once
// the claim has been accepted. Then attach is called to carry out c locally.
func (cs *Claims) Claim(s *Session, c *delivery.Claim, vacate func(), attach func() error) error {
	decided := make(chan struct{})
	next := &claim{session: s, address: owned(c.Address), id: cs.rowIDs.Add(1), standby: c.Standby, decided: decided}
	if err := cs.add(next, c); err != nil {
		return err
	}
	c.Granted = true
	if previous := s.claim.Swap(next); previous != nil {
		if err := cs.vacate(previous, vacate); err != nil {
			return err
		}
	}
	err := s.Waiter.Wait(decided)
	if err == nil {
		err = next.attach(c, attach)
	}
	if err != nil {
		cs.remove(s.claim.Swap(nil))
	}
	return err
}

// add adds the login of a claim to its set, unless the rules refuse it.
func (cs *Claims) add(cl *claim, c *delivery.Claim) error {
	cs.mu.Lock()
	cs.claims[cl.address] = append(cs.claims[cl.address], cl) // first, so that no event is missed
	cs.mu.Unlock()

	opened := cl.session.Opened
	if c.Latest {
		opened = time.Now()
	}
	var err error = errOrderUnknown
	for attempt := 0; err == errOrderUnknown && attempt < maxAttempts; attempt++ {
		err = cs.tryToAdd(cl, c, opened)
	}
	if err != nil {
		cs.forget(cl)
	}
	return err
}

// errOrderUnknown refuses a claim that may be older than the session that it would replace. Unlike
// CodeReplaced it is not final, so a client that is still there tries again.
var errOrderUnknown = &msg.Refusal{Code: msg.CodeOverloaded, Reason: "another login for this address is in progress"}

const maxAttempts = 3

func (cs *Claims) tryToAdd(cl *claim, c *delivery.Claim, opened time.Time) error {
	own := &login{node: cs.self, id: cl.id, secondary: c.Secondary, standby: c.Standby}
	own.Standing = delivery.Standing{Weak: c.Weak, Strength: c.Strength, Unproven: cl.session.unproven.Load()}
	// Nodes do not compare their clocks. They subtract the connection's age from the database's time,
	// which was read at some moment between two measurements of that age.
	ageBefore := time.Since(opened)
	var refusal *msg.Refusal
	err := cs.update(cl.address, func(all logins, now time.Time) (changed logins) {
		own.opened = now.Add(-time.Since(opened)).UnixNano()
		if changed, refusal = cs.contest(cl.session, c, own, all, now, now.Add(-ageBefore)); refusal != nil {
			return nil
		}
		return append(changed, own)
	})
	if err == nil && refusal != nil {
		return refusal
	}
	return err
}

// contest applies the rules of takeover to a new login, whose connection was opened no later than
// openedBy. It returns the logins that it has marked as replaced.
func (cs *Claims) contest(s *Session, c *delivery.Claim, own *login, all logins, now, openedBy time.Time) (logins, *msg.Refusal) {
	holder := all.consumer()
	switch {
	case c.Secondary && all.secondaries() >= delivery.MaxSecondaries:
		s.Member.Conn.Limited("SecondarySessions")
		return nil, delivery.TooManySecondaries()
	case c.Standby != standby.None && append(all, own).isNext(own):
		return all.giveRole(own), nil
	case c.Secondary:
		return nil, nil
	case all.hasWorkers() && (holder == nil || holder.standby != standby.None):
		return nil, delivery.PoolRefuses()
	case holder == nil:
		return nil, nil
	case holder.standby != standby.None:
		holder.replaced = true
		return logins{holder}, delivery.StandbyRefuses(c)
	case !c.Share && openedBy.UnixNano() < holder.opened:
		return nil, delivery.Replaced()
	}
	if refusal := holder.Refuses(c); refusal != nil {
		return nil, refusal
	}
	if c.Share {
		return all.replaceWeaker(c.Strength), nil
	}
	if own.opened < holder.opened {
		return nil, errOrderUnknown
	}
	if !own.countTakeover(holder, now, cs.TakeoverBurst, cs.TakeoverInterval) {
		s.Member.Conn.Limited("TakeoverBurst")
		return nil, delivery.TooManyTakeovers(cs.TakeoverInterval)
	}
	own.tookOver, holder.replaced = true, true
	return append(all.replaceWeaker(c.Strength), holder), nil
}

// update changes the logins of an address, and applies the result to the local sessions. change
// returns the logins that it has modified or added.
func (cs *Claims) update(a msg.Address, change func(all logins, now time.Time) (changed logins)) error {
	var all logins
	err := cs.sets.Update(sessionsOf(a), func(rows []cluster.Row, now time.Time) (c cluster.Change) {
		all = decodeLogins(rows)
		for _, l := range change(all, now) {
			if !slices.Contains(all, l) {
				all = append(all, l)
			}
			c.Put, c.Event = append(c.Put, l.row()), membership.Changed(sessionsOf(a))
		}
		return c
	})
	if err == nil {
		cs.changed(a, all)
	}
	return err
}

// edit changes the login of a claim, if it still exists. change returns any other logins that it has
// modified.
func (cs *Claims) edit(cl *claim, change func(own *login, all logins, now time.Time) logins) error {
	return cs.update(cl.address, func(all logins, now time.Time) logins {
		own := all.find(cs.self, cl.id)
		if own == nil {
			return nil
		}
		return append(change(own, all, now), own)
	})
}

// Strengthen sets the strength of the session's login, and replaces the weaker ones.
func (cs *Claims) Strengthen(s *Session, strength uint8) error {
	if strength == 0 {
		return nil
	}
	return cs.edit(s.claim.Load(), func(own *login, all logins, _ time.Time) logins {
		own.Strength = strength
		return all.replaceWeaker(strength)
	})
}

// SetUnproven records whether the peer's network address is unvalidated. It may be called from any
// goroutine, and does not wait.
func (cs *Claims) SetUnproven(s *Session, unproven bool) {
	changed := s.unproven.Swap(unproven) != unproven
	if cl := s.claim.Load(); changed && cl != nil && !cl.saving.Swap(true) {
		cs.membership.Go(func() {
			_ = cs.edit(cl, func(own *login, _ logins, _ time.Time) logins {
				cl.saving.Store(false)
				own.Unproven = s.unproven.Load()
				return nil
			})
		})
	}
}

// SetBound announces that the session has bound or unbound an endpoint.
func (cs *Claims) SetBound(s *Session, e msg.Endpoint, bound bool) error {
	cl := s.claim.Load()
	if cl == nil {
		return nil
	}
	return cs.edit(cl, func(own *login, _ logins, now time.Time) logins {
		if own.unbind(e); bound {
			own.endpoints = append(own.endpoints, binding{e, now.UnixNano()})
		}
		return nil
	})
}

// SetDevice announces the device for which the session holds back pushes.
func (cs *Claims) SetDevice(s *Session, device [16]byte) error {
	cl := s.claim.Load()
	if cl == nil {
		return nil
	}
	return cs.edit(cl, func(own *login, _ logins, _ time.Time) logins {
		own.device = device
		return nil
	})
}

// Release gives up the address of a session that the local router has closed.
func (cs *Claims) Release(s *Session) {
	if cl := s.claim.Swap(nil); cl != nil {
		_ = cs.settle(s, cs.patient())
		cs.remove(cl)
	}
}

// vacate gives up the address that a session has had so far.
func (cs *Claims) vacate(previous *claim, vacate func()) error {
	previous.detach(vacate)
	s := previous.session
	if err := cs.settle(s, s.Waiter); err != nil { // the connection is ending, which also ends the writes that are outstanding
		cs.membership.Go(func() {
			_ = cs.settle(s, cs.patient())
			cs.remove(previous)
		})
		return err
	}
	cs.remove(previous)
	return nil
}

// settle waits until everything that the session has caused is committed.
func (cs *Claims) settle(s *Session, w membership.Waiter) error {
	if done := s.Recipient.ReaderDone(); done != nil {
		if err := w.Wait(done); err != nil {
			return err
		}
	}
	if err := s.puts.WaitBelow(w, 1); err != nil {
		return err
	}
	return cs.bus.Flush()
}

// remove deletes the login of a claim. If that fails, it goes with the membership.
func (cs *Claims) remove(cl *claim) {
	cs.forget(cl)
	var rest logins
	err := cs.sets.Update(sessionsOf(cl.address), func(rows []cluster.Row, _ time.Time) cluster.Change {
		rest = slices.DeleteFunc(decodeLogins(rows), func(l *login) bool { return l.node == cs.self && l.id == cl.id })
		return cluster.Change{Delete: []cluster.Row{{Node: cs.self, ID: cl.id}}, Event: membership.Changed(sessionsOf(cl.address))}
	})
	if err == nil {
		cs.changed(cl.address, rest)
	}
}

func (cs *Claims) forget(cl *claim) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	// The slice is replaced, because local returns it.
	rest := slices.DeleteFunc(slices.Clone(cs.claims[cl.address]), func(other *claim) bool { return other == cl })
	if cs.claims[cl.address] = rest; len(rest) == 0 {
		delete(cs.claims, cl.address)
	}
}

func (cs *Claims) local(a msg.Address) []*claim {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.claims[a]
}

// changed is called with the logins of an address after this node has updated them.
func (cs *Claims) changed(a msg.Address, all logins) {
	cs.locations.forget(a)
	cs.apply(a, all)
	if slices.ContainsFunc(cs.local(a), (*claim).isStandby) {
		cs.sets.Later(sessionsOf(a), cs.refresh)
	}
}

// refresh reads the logins of an address, and brings all its local sessions into line with them.
func (cs *Claims) refresh(a msg.Address) {
	unlock, err := cs.sets.Lock(context.Background(), sessionsOf(a))
	if err != nil {
		return
	}
	defer unlock()
	rows, err := cs.sets.Rows(sessionsOf(a))
	if err != nil {
		return
	}
	all := decodeLogins(rows)
	cs.apply(a, all)
	for _, cl := range cs.local(a) {
		if cl.isStandby() {
			cs.reconcile(cl, all)
		}
	}
}

// apply brings the local sessions of an address into line with its logins, except for standby sessions.
func (cs *Claims) apply(a msg.Address, all logins) {
	for _, cl := range cs.local(a) {
		switch own := all.find(cs.self, cl.id); {
		case own == nil || cl.isStandby():
		case own.replaced || own.secondary || !all.handingOver():
			cl.decide(own == all.consumer(), own.replaced)
		}
	}
}
