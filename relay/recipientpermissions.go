package relay

import (
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/reason"
)

// RecipientPermissions lists those to whom a peer may send direct messages and channel frames. Empty lists allow nobody,
// not even the peer's own address. They do not restrict what the peer receives, or whose presence it watches.
//
// A roster that the peer stores may add only the listed keys and the peer's own key to a group. This limit does not
// apply to a roster that another listed key has signed.
//
// The relay cannot tell a sealed answer from a command, so list everybody whom the peer must answer, or from whom it
// accepts channels or large files.
type RecipientPermissions struct {
	Keys  [][32]byte // Keys applies in RealmBrep and RealmMailbox. A crypto.PublicKey can be assigned to an element.
	Names []string   // Names applies in every other realm, such as RealmJSON. There are no wildcards.
}

var errRecipientDenied = &Refusal{Code: CodeDenied, Reason: reason.RecipientDenied}

func (r *RecipientPermissions) lists(to Address) bool {
	if to.Realm != RealmBrep && to.Realm != RealmMailbox {
		return slices.Contains(r.Names, to.Name)
	}
	key, ok := to.Key()
	return ok && slices.Contains(r.Keys, key)
}

// maySendTo reports whether the peer's permit, if it has one, allows a recipient.
func (i *identity) maySendTo(to Address) bool {
	permit := i.permit.Load()
	return permit == nil || permit.Recipients == nil || permit.Recipients.lists(to)
}
