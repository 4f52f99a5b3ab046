package groups

import (
	"errors"

	"github.com/sotto-relay/sotto/crypto"
)

// ErrOutdatedMove means that a relay presents a move that its own roster has lifted.
var ErrOutdatedMove = errors.New("client: the relay presents an outdated move of the group, which was not followed; " +
	"tell its operator, or have the owner move the group")

// A Forward is what a machine needs of a signed move that its driver has verified.
type Forward struct {
	To     crypto.PublicKey
	Serial uint32
	Err    error // what calls fail with while it applies
}

// Moved returns the error of the relay's move, if it had one at the last comparison and that is not outdated.
func (m *Machine) Moved() error {
	f, s := m.sync.forward, m.State
	if f == nil || !s.IsJoined() || !s.IsHosted() {
		return nil
	}
	if s.Roster.Relay != f.To && s.Roster.Admins.Serial > f.Serial {
		return nil
	}
	return f.Err
}

// hasOutdatedMove reports whether the relay presents a move together with the roster that has lifted it.
func (m *Machine) hasOutdatedMove() bool {
	return m.sync.forward != nil && m.sync.verdict == same && m.Moved() == nil
}
