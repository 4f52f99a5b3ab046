package client

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// String returns the group's name: its owner and its ID in hexadecimal, separated by a slash. The name is
// the same for all members, never changes and contains no secret. [ParseGroupName] reads it.
func (g *Group) String() string {
	id := g.ID()
	return g.Owner().String() + "/" + hex.EncodeToString(id[:])
}

// ParseGroupName reads the result of [Group.String], in either case and ignoring surrounding white space.
// Pass the results to [Client.Group] to open the group.
//
// The error wraps [crypto.ErrMalformed], or [crypto.ErrWeakKey] if nobody can have the owner's key. It does
// not quote s, which could be a misplaced secret.
func ParseGroupName(s string) (owner crypto.PublicKey, id crypto.GroupID, err error) {
	ownerText, idText, found := strings.Cut(strings.TrimSpace(s), "/")
	switch {
	case !found:
		err = fmt.Errorf("it must have the form OWNER/ID (%w)", crypto.ErrMalformed)
	case !fields.DecodeHex(owner[:], ownerText):
		err = fmt.Errorf("the owner, before the slash, must be %d hexadecimal digits (%w)", 2*len(owner), crypto.ErrMalformed)
	case !fields.DecodeHex(id[:], idText):
		err = fmt.Errorf("the ID, after the slash, must be %d hexadecimal digits (%w)", 2*len(id), crypto.ErrMalformed)
	case owner.Check() != nil:
		err = fmt.Errorf("the owner is not a valid public key; check it for typing errors (%w)", crypto.ErrWeakKey)
	default:
		return owner, id, nil
	}
	return crypto.PublicKey{}, crypto.GroupID{}, fmt.Errorf("client: invalid group name: %w", err)
}
