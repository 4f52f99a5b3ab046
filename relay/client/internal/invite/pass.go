package invite

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// Pass returns the token with which the link's holder logs in at a private relay (spec guests.md).
func (l *Link) Pass() string { return passwire.Token(l.RelayKey, l.Secret) }

// PassID returns the name under which the maker registers the pass.
func (l *Link) PassID() string { return passwire.ID(l.Pass()) }

// PassState returns what the relay should know of the link, whose group is in the state s. A link is not used up while
// a key that has a use has yet to be added, because that key still needs the pass.
func (o *Offer) PassState(s *groups.State) string {
	isBeingAdded := func(a Applicant) bool { return a.Counted && a.Rested.IsZero() }
	switch {
	case o.Revoked:
		return passwire.Revoked
	case o.IsKnownToHaveEnded(s):
		return passwire.Ended
	case o.Used() >= o.Uses && o.count(isBeingAdded) == 0:
		return passwire.UsedUp
	}
	return passwire.Open
}

// IsAdmittedSince reports whether one of the links has admitted a key for a request that is not older than asked.
func IsAdmittedSince(offers []*Offer, key crypto.PublicKey, asked time.Time) bool {
	return slices.ContainsFunc(offers, func(o *Offer) bool {
		a := o.Applicants[key]
		return a.Counted && !a.Asked.Before(asked)
	})
}
