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

// addsUnlisted reports whether the session of own would get around its list of recipients by storing r in the place of old,
// which may be nil (spec access.md, "Recipients"). A listed signer answers for its roster, unless that is the session itself.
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
