package push

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
)

// readTime is how long a primary session has to read a letter before the key's other devices are woken for it.
const readTime = 5 * time.Second

// heldLetters are on their way to the backlogs of a place. One goroutine takes them there when they have had their time to
// be read. Those that were read then cause no push, since they are no longer stored.
type heldLetters struct {
	current, next chats
	changed       chan struct{} // signaled when the key's sessions or subscriptions have changed, or the Scheduler has stopped
}

// wake accepts nil.
func (h *heldLetters) wake() {
	if h == nil {
		return
	}
	chans.Signal(h.changed)
}

// Wants reports whether a key gets pushes for the letters of a sender.
func (s *Scheduler) Wants(to, from Key) bool {
	m := &Message{From: from}
	return len(s.Table.recipients(place{to, false}, m)) > 0 || len(s.Table.recipients(place{to, true}, m)) > 0
}

// NotifyLetter reports a letter that has been stored in a key's inbox.
func (s *Scheduler) NotifyLetter(to Key, m *Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Table.get(place{to, true}) == nil { // the reader, if any, holds back the only subscription
		s.notifyPlace(place{to, false}, m, 1)
		return
	}
	for _, p := range placesOf(to) {
		if s.stopped || !s.Table.get(p).wants(p, m) {
			continue
		}
		h := s.letters[p]
		if h == nil {
			h = &heldLetters{changed: make(chan struct{}, 1)}
			s.letters[p] = h
			s.running.Go(func() { s.passLetters(p, h) })
		}
		h.next.add(m, 1)
	}
}

// passLetters runs until no letters are held for a place.
func (s *Scheduler) passLetters(p place, h *heldLetters) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(h.next) > 0 && !s.stopped {
		h.current, h.next = h.next, nil
		last := slices.MaxFunc(h.current, func(a, b *chat) int { return a.latest.Accepted.Compare(b.latest.Accepted) })
		deadline := last.latest.Accepted.Add(readTime)
		s.mu.Unlock()
		s.waitForReader(p, deadline, h.changed)
		s.mu.Lock()
		s.notifyChats(p, h.current)
	}
	delete(s.letters, p)
}

// waitForReader waits until the deadline, or until no session reads the key's letters.
func (s *Scheduler) waitForReader(p place, deadline time.Time, changed <-chan struct{}) {
	for {
		s.mu.Lock()
		isHere, stopped := s.sessions.primary[p.key] != nil, s.stopped
		s.mu.Unlock()
		if stopped || s.Table.get(p) == nil || !isHere && !s.ReadsElsewhere(p.key) {
			return
		}
		select {
		case <-time.After(time.Until(deadline)):
			return
		case <-changed:
		}
	}
}

func (s *Scheduler) notifyChats(p place, letters chats) {
	for _, c := range letters {
		s.notifyPlace(p, c.latest, c.count())
	}
}

// releaseLetters moves all held letters to their backlogs before a shutdown. The caller holds mu.
func (s *Scheduler) releaseLetters() {
	for p, h := range s.letters {
		s.notifyChats(p, h.current)
		s.notifyChats(p, h.next)
		h.wake()
	}
}
