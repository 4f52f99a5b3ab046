package delivery

// A phase says where new messages go while the recipient is online.
type phase uint8

const (
	// live: straight to the session's queue.
	live phase = iota

	// tentative: to the inbox, behind puts that are in progress. The inbox is not read, so the
	// phase can return to live as soon as they have all been refused.
	tentative

	// backlog: to the inbox, until the backlog reader has caught up.
	backlog
)

// A flow is the state machine that keeps one recipient's messages in order. It is guarded by the
// recipient's lock.
type flow struct {
	phase      phase
	rescan     bool   // the inbox must be read from its start again
	leftovers  bool   // see leftovers.go
	unread     bool   // an entry may have been stored since the inbox was last read; see Router.Wake
	cursor     uint64 // where the next reader of a shared inbox continues
	generation uint64 // increases whenever the consuming session changes
	inFlight   int    // puts and forwarded messages that have not ended
	forwarded  int    // the part of inFlight that a Remote has
	lastSeq    uint64 // the newest entry that was stored
}

// divert sends new messages to the inbox.
func (f *flow) divert() {
	if f.phase == live {
		f.phase = backlog
	}
}

// newGeneration records that the consuming session has changed. If there is an inbox, its successor
// starts with a backlog.
func (f *flow) newGeneration(hasInbox bool) {
	f.generation++
	f.cursor = 0
	if hasInbox {
		f.phase = backlog
	}
}

// landed ends one unit of inFlight, which stored the entry seq, or nothing if seq is zero.
func (f *flow) landed(seq uint64) {
	f.inFlight--
	f.lastSeq = max(f.lastSeq, seq)
	switch {
	case f.phase != tentative:
	case seq != 0:
		f.phase = backlog
	case f.inFlight == 0:
		f.phase = live
	}
}

// catchUp returns to live delivery if nothing but the entries before next can precede new messages.
// It reports whether that is so.
func (f *flow) catchUp(next uint64) bool {
	if f.inFlight > 0 || f.unread || f.lastSeq >= next {
		return false
	}
	f.phase = live
	return true
}
