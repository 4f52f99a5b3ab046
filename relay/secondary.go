package relay

// maxSecondaries limits the secondary sessions of one address.
const maxSecondaries = 64

// Observer is an optional interface for secondary sessions (see Claim.Secondary). Observes
// reports whether the session wants a copy of a message for its address, and may change the
// copy's Flags. Copies are neither stored nor acknowledged, and are dropped if the session is
// slow. Observes is called from any goroutine, under locks, and must not use the Port.
type Observer interface {
	Observes(m *Message) bool
}

// A replyForwarder is a Forwarder that can reach secondary sessions at other relays.
type replyForwarder interface {
	ForwardReply(m *Message) (sent bool)
}

// addSecondary attaches p as a secondary session. The caller has opened a batch on p.
func (st *seat) addSecondary(p *Port, c *Claim) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if len(st.secondaries) >= maxSecondaries {
		p.Limited("SecondarySessions")
		return &Refusal{Code: CodeQuota, Reason: "too many sessions with this key; close some of them"}
	}
	if len(c.Greeting) > 0 && p.out.pushFrame(control, frame{c.Kind, c.Greeting}) == first {
		p.flushLater(p)
	}
	st.secondaries = append(st.secondaries, p)
	return nil
}

// routeToSecondaries delivers a message that is SecondaryOnly to local sessions and, if forward
// is set, to those at other relays.
func (s *Server) routeToSecondaries(m *Message, by origin, forward bool) Outcome {
	st := s.router.find(m.To)
	sent := st != nil && st.copyToOthers(m, by)
	if f, ok := s.Mesh.(replyForwarder); ok && forward && f.ForwardReply(m) {
		sent = true
	}
	if !sent {
		return s.refuse(CodeNotHere)
	}
	return Outcome{Status: Delivered}
}

// copyToOthers queues copies of m for the sessions that share the address, and for the secondary
// sessions that want one. It reports whether a secondary session took it.
func (st *seat) copyToOthers(m *Message, by origin) (observed bool) {
	st.mu.Lock()
	alone := len(st.others) == 0 && len(st.secondaries) == 0
	st.mu.Unlock()
	if alone {
		return false
	}
	if by.openBatch() { // so that nothing is written under the lock
		defer by.closeBatch()
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, p := range st.others {
		if !m.SecondaryOnly && p.pushCopy(m, by) {
			m.copied = true
		}
	}
	flags := m.Flags
	for _, p := range st.secondaries {
		if o, ok := p.session.(Observer); ok && o.Observes(m) && p.pushCopy(m, by) {
			observed = true
		}
		m.Flags = flags
	}
	return observed
}

// pushCopy queues a copy of m, and reports whether there was room for it.
func (p *Port) pushCopy(m *Message, by origin) bool {
	count := &p.s.count
	switch p.out.pushMessage(publication, m, p.speaker.dialect, p.form) {
	case first:
		by.flushLater(p)
		fallthrough
	case pushed:
		count.queued.Add(1)
		count.accepted.Add(1)
		return true
	case full:
		count.dropped[dropSlow].Add(1)
		count.accepted.Add(1)
	}
	return false
}
