package groups

import (
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// Errors of calls and letters. Package client exports some of them.
var (
	ErrNoKey          = errors.New("client: no key for this group; the owner or an admin must send it (Group.Add or Group.Share) and Config.AcceptGroup accept it; keys survive a restart only with Config.Store")
	ErrRemoved  error = noKeyError("client: no longer a member of this group; the owner or an admin can add the Client again")
	ErrNotOwner       = errors.New("client: only the owner of a group can change it; admins may add and remove other members")

	ErrKeyLost error = noKeyError("client: the group's current key has not arrived; any other member supplies it when it is online, " +
		"but not to a secondary session")
	ErrLosesLogs error = noKeyError("client: the group's current key has not arrived, and a change without it " +
		"would lose the group's history; try again in a primary session when another member has been online, " +
		"or use Group.AcceptingLoss")
	ErrNotHosted error = noKeyError("client: the relay has no roster of this group that lists the Client; the owner or an admin must add it, or connect to restore the roster")

	ErrBehind     = errors.New("client: the group's roster is outdated; the owner or an admin must connect to repair it")
	ErrOtherRelay = errors.New("client: the group's roster and logs are at a relay with another key; " +
		"connect to that one, or if it is gone, have the owner move the group")
	ErrOutrun        = errors.New("client: other changes to the group kept coming first; try again")
	ErrNewEpoch      = errors.New("client: the group has changed while a request to join was being handled; try again")
	ErrTooLarge      = fmt.Errorf("client: a group with logs or admins can have at most %d members beside its owner", roster.MaxMembers)
	ErrAdminUnlisted = errors.New("client: an admin must be a member of the group; add it first")
	ErrRemovesOwner  = errors.New("client: the owner of a group cannot be removed")
	ErrOwnerLeaves   = errors.New("client: the owner cannot leave a group that has other members; remove them first")
	ErrSerialUsedUp  = errors.New("client: the roster's serial cannot grow; the group's owner must make the next change")
	ErrInvalidLetter = errors.New("client: received an invalid or outdated group key or roster")

	ErrDisconnected = exchange.ErrDisconnected
	ErrUnsupported  = exchange.ErrUnsupported
)

// A noKeyError is a more specific ErrNoKey.
type noKeyError string

func (e noKeyError) Error() string { return string(e) }
func (e noKeyError) Unwrap() error { return ErrNoKey }

// A ConflictError means that the roster lists a key that the client knows to have been removed.
type ConflictError struct{ Key crypto.PublicKey }

func (e *ConflictError) Error() string {
	return fmt.Sprintf("client: the group's roster lists %s, who was removed; writing resumes when the owner or an admin has connected and removed that key again", e.Key)
}

// An EpochError means that a group's epoch is too far ahead of the time for a relay to accept its roster.
type EpochError struct{ Epoch uint32 }

func (e *EpochError) Error() string {
	return fmt.Sprintf("client: the group's key was made under a clock that showed %s, and no relay accepts its roster until a day before that; create a new group",
		time.Unix(int64(e.Epoch), 0).UTC().Format(time.DateTime+" MST"))
}
