package logstore

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

var errUnlisted = &relay.Refusal{
	Code:   relay.CodeDenied,
	Reason: "the roster adds a key that the token does not list in recipients; have a listed admin add it",
}

// addsUnlisted reports whether storing r in place of old would let a session get around its list of recipients (spec
// access.md, "Recipients"). own is the session's key, and old may be nil. A roster is allowed if a listed key other
// than own has signed it, since the signer is then responsible for it.
func addsUnlisted(r *roster.Roster, old *storedRoster, own crypto.PublicKey, lists func(relay.Address) bool) bool {
	if r.Signer != own && lists(relay.KeyAddress(r.Signer)) {
		return false
	}
	isUnlisted := func(key crypto.PublicKey) bool {
		isNew := old == nil || !old.Has(key)
		return isNew && key != own && !lists(relay.KeyAddress(key))
	}
	return isUnlisted(r.Admins.Owner) || slices.ContainsFunc(r.Members, func(m roster.Member) bool { return isUnlisted(m.Key) })
}
