package msg

// A Notice is an event reported to a session. The memory it refers to is valid only during
// the call.
type Notice struct {
	Kind NoticeKind
	Name Address // the game, the topic filter or the group
	Peer Address // the matched player, the recipient of the message, or the watched address

	Asked bool // the notice answers the session's own call of Match, which is still running

	// These fields are set in notices about a message that the session sent.
	ID    ID
	Flags uint8
	Proof []byte // as passed to Port.Acknowledge by the recipient; in brep, a signature or a token that only the sender can check
	Code  Code   // the reason, for NoticeDropped

	Roster *Roster // for NoticeRoster
}

// A Roster describes the members of a group, or a change to them.
type Roster struct {
	Members      int       // sessions in the group, visible or not
	Joined, Left []Address // visible addresses; at most 1,000 are listed at a time
	Whole        bool      // Joined replaces all addresses that were reported before
}

// NoticeKind says what a Notice is about.
type NoticeKind uint8

const (
	NoticeWaiting NoticeKind = iota // the session is queued for a game
	NoticeMatched                   // the session was matched with Peer
	NoticeGap                       // publications that matched the filter Name were dropped

	// These kinds concern a message whose Outcome was Delivered or Stored.
	NoticeAcknowledged // the recipient acknowledged it
	NoticeStored       // it was stored, because the recipient left or did not acknowledge in time
	NoticeExpired      // it expired unread
	NoticeDropped      // it was evicted from a full inbox, or did not fit into one

	NoticeOnline  // the watched address Peer has become visible
	NoticeOffline // it is no longer visible
	NoticeRoster  // the members of the group Name have changed

	NoticeGroupGap // publications to the group Name were dropped
)
