package udp

import "sync/atomic"

// Stats holds the counters of a Listener. All count datagrams.
type Stats struct {
	Received int64 // including those that were dropped
	Sent     int64 // accepted by the sockets

	// Incoming datagrams that were dropped, by reason.
	Limited    int64 // over SourceRate
	WrongPair  int64 // name and token match no session
	Unanswered int64 // outside any session, and not answered
	Refused    int64 // opening, while the backlog was full or after Close
	TooLarge   int64 // opening, and larger than MaxDatagram
	Overrun    int64 // the session's receive queue was full
	Empty      int64 // zero length

	// Outgoing datagrams that were dropped, by reason.
	Unproven int64 // over the amplification limit of an unproven session
	Unsent   int64 // the socket returned an error
}

type counters struct {
	received, sent                                                              atomic.Int64
	limited, wrongPair, unanswered, refused, tooLarge, overrun, empty, unproven atomic.Int64
	unsent                                                                      atomic.Int64
}

// Stats returns the current counters.
func (l *Listener) Stats() Stats {
	c := &l.count
	return Stats{
		Received: c.received.Load(), Sent: c.sent.Load(),
		Limited: c.limited.Load(), WrongPair: c.wrongPair.Load(), Unanswered: c.unanswered.Load(),
		Refused: c.refused.Load(), TooLarge: c.tooLarge.Load(), Overrun: c.overrun.Load(), Empty: c.empty.Load(),
		Unproven: c.unproven.Load(), Unsent: c.unsent.Load(),
	}
}
