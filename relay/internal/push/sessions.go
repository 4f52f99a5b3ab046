package push

import (
	"slices"
	"time"
)

// A Session is one that reads letters whenever it has the primary role. No other holds back pushes.
type Session interface {
	// Ping sends a PING. The session passes n, which is below 1<<63, to Scheduler.Answered when the PONG arrives.
	Ping(n uint64)

	// IsStandby reports whether it has logged in as a standby session.
	IsStandby() bool
}

// slotShift is the position of the slot in the number of a PING. The bits below count messages.
const slotShift = 56

type namedSession struct {
	session Session
	device  Device
}

// sessions holds the sessions of this node.
type sessions struct {
	primary map[Key]Session
	named   map[Key][]namedSession // in either role; the latest is at the end
}

func (all *sessions) removeName(key Key, session Session) {
	rest := slices.DeleteFunc(all.named[key], func(n namedSession) bool { return n.session == session })
	if len(rest) == 0 {
		delete(all.named, key)
	} else {
		all.named[key] = rest
	}
}

// SetPrimary is called when a session gets or loses the primary role.
func (s *Scheduler) SetPrimary(key Key, session Session, primary bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if primary {
		s.sessions.primary[key] = session
	} else if s.sessions.primary[key] == session {
		delete(s.sessions.primary, key)
	}
	s.keyChanged(key)
}

// SetDevice is called when a session has named its device.
func (s *Scheduler) SetDevice(key Key, session Session, device Device) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions.removeName(key, session)
	s.sessions.named[key] = append(s.sessions.named[key], namedSession{session, device})
	s.keyChanged(key)
}

// Disconnect is called when a session has ended.
func (s *Scheduler) Disconnect(key Key, session Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sessions.primary[key] == session {
		delete(s.sessions.primary, key)
	}
	s.sessions.removeName(key, session)
	s.keyChanged(key)
}

// keyChanged is called when the sessions or the subscriptions of a key have changed. The caller holds mu.
func (s *Scheduler) keyChanged(key Key) {
	for slot := range uint8(slots) {
		to := Target{key, slot}
		if sub := s.subscribers[to]; sub != nil {
			s.step(to, sub)
		}
	}
	for _, p := range placesOf(key) {
		s.letters[p].wake()
	}
}

// holder returns the session that holds back the pushes of a subscription, or nil. The caller holds mu.
func (s *Scheduler) holder(key Key, r *record) Session {
	if r == nil {
		return nil
	}
	devices := s.Table.get(place{key, true})
	primary := s.sessions.primary[key]
	for _, n := range slices.Backward(s.sessions.named[key]) {
		if own := devices.ofDevice(n.device); own != nil && own.Endpoint == r.Endpoint {
			return n.session
		}
		if n.session == primary {
			primary = nil
		}
	}
	// The subscription that names no device never belongs to a standby session.
	if r.Slot == 0 && primary != nil && !primary.IsStandby() {
		return primary
	}
	return nil
}

// Answered reports the PONG for a call of Session.Ping.
func (s *Scheduler) Answered(key Key, n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	to := Target{key, uint8(n >> slotShift)}
	if sub := s.subscribers[to]; sub != nil {
		sub.answered(n&(1<<slotShift-1), time.Now())
		s.step(to, sub)
	}
}
