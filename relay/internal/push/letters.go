package push

import "time"

// readTime is how long a primary session has to read a letter before the key's other devices are woken for it.
const readTime = 5 * time.Second

// A batch stands for stored letters. They are read in order, so the latest one decides for all.
type batch struct {
	latest *Message
	seq    uint64 // of latest, in the inbox
	count  int
}

// heldLetters are on their way to the backlogs of a place. One goroutine takes them there, unless they are read first.
type heldLetters struct {
	current, next batch
	changed       chan struct{} // signaled when the key's sessions have changed, or the Scheduler has stopped
}

// wake accepts nil.
func (h *heldLetters) wake() {
	if h == nil {
		return
	}
	select {
	case h.changed <- struct{}{}:
	default:
	}
}

// Wants reports whether a key gets pushes for the letters of a sender.
func (s *Scheduler) Wants(to, from Key) bool {
	m := &Message{From: from}
	return len(s.Table.recipients(place{to, false}, m)) > 0 || len(s.Table.recipients(place{to, true}, m)) > 0
}

// NotifyLetter reports a letter that has been stored in a key's inbox under the number seq.
func (s *Scheduler) NotifyLetter(to Key, m *Message, seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Table.get(place{to, true}) == nil { // the reader, if any, holds back the only subscription
		s.notifyPlace(place{to, false}, m, 1)
		return
	}
	for _, p := range placesOf(to) {
		if s.stopped || !s.Table.get(p).wants(m) {
			continue
		}
		h := s.letters[p]
		if h == nil {
			h = &heldLetters{changed: make(chan struct{}, 1)}
			s.letters[p] = h
			s.running.Go(func() { s.passLetters(p, h) })
		}
		h.next = batch{latest: m, seq: seq, count: h.next.count + 1}
	}
}

// passLetters runs until no letters are held for a place.
func (s *Scheduler) passLetters(p place, h *heldLetters) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for h.next.count > 0 && !s.stopped {
		b := h.next
		h.current, h.next = b, batch{}
		s.mu.Unlock()
		isRead := s.waitForReader(p.key, b.latest.Accepted.Add(readTime), h.changed) && !s.IsStored(s.ctx, p.key, b.seq)
		s.mu.Lock()
		if !isRead {
			s.notifyPlace(p, b.latest, b.count)
		}
	}
	delete(s.letters, p)
}

// waitForReader waits until the deadline, or until no session reads the key's letters. It reports whether any did.
func (s *Scheduler) waitForReader(key Key, deadline time.Time, changed <-chan struct{}) (hadReader bool) {
	for {
		s.mu.Lock()
		isHere, stopped := s.sessions.primary[key] != nil, s.stopped
		s.mu.Unlock()
		if stopped || !isHere && !s.ReadsElsewhere(key) {
			return hadReader
		}
		hadReader = true
		select {
		case <-time.After(time.Until(deadline)):
			return true
		case <-changed:
		}
	}
}

// releaseLetters moves all held letters to their backlogs before a shutdown. The caller holds mu.
func (s *Scheduler) releaseLetters() {
	for p, h := range s.letters {
		for _, b := range []batch{h.current, h.next} {
			if b.count > 0 {
				s.notifyPlace(p, b.latest, b.count)
			}
		}
		h.wake()
	}
}
