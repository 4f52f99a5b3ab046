// Package standby connects the core with a dialect that has standby sessions (spec native.md, "Standby
// sessions"), without adding to the API of package relay.
//
// A standby session claims its address as a secondary one. It consumes the inbox, and is then said to hold the
// role, whenever no ordinary session does. It stays connected when it loses the role: its queue then gives
// up its direct messages instead of halting. The brep dialect implements [Session].
package standby

// A Rank orders the standby sessions of an address. A session takes the role from one with a lower rank. The
// numbers are part of the protocol between the nodes of a cluster.
type Rank uint8

const (
	None     Rank = iota // not a standby session
	Yielding             // it leaves most messages in the inbox
	Reading
	Working // a worker of a pool; it must also implement pool.Peer
)

// A Session is a relay.Session that may be a standby session. It must acknowledge messages.
type Session interface {
	// StandbyRank is called when the session makes a claim with Secondary set.
	StandbyRank() Rank

	// RoleChanged is called during the claim, and whenever the session gets or loses the role, including when it
	// ends. It returns a binary message that tells the peer. It runs under the locks of delivery, on any
	// goroutine, and must not use the Port.
	RoleChanged(primary bool) (notice []byte)
}
