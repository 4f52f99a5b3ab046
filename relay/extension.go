package relay

import "context"

// A Follower receives notices about messages whose sender has no session. A dialect
// registers one with [Port.Shared], using the sender's [Realm] as the key. Follow may be
// called from any goroutine and must not block.
type Follower interface {
	Follow(sender Address, n Notice)
}

// A Screener filters messages from other relays. If Screens returns true, the message is
// refused with CodeDenied, and the recipient also appears offline to that sender (see
// [Port.Watch]). A dialect registers one with [Port.Shared], using the recipient's [Realm] as
// the key. Screens is called concurrently, possibly under locks, and must not block.
type Screener interface {
	Screens(to, from Address) bool
}

// A Replacer decides whether a message with StoreFirst replaces the inbox entry that has the same
// sender and id, given the Data of both. Otherwise the message counts as a duplicate. A dialect
// registers one with [Port.Shared], using the recipient's [Realm] as the key. Replaces is called
// concurrently, and may wait for the state store.
type Replacer interface {
	Replaces(ctx context.Context, state State, newer, stored []byte) bool
}

// extension returns the value that a dialect has registered for a realm, or nil.
func (s *Server) extension(realm Realm) any {
	v, _ := s.shared.Load(realm)
	return v
}

// screens reports whether the recipient's Screener rejects the sender.
func (s *Server) screens(to, from Address) bool {
	c, ok := s.extension(to.Realm).(Screener)
	return ok && c.Screens(to, from)
}
