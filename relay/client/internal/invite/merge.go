package invite

import (
	"bytes"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// Merge adds what another device knows of the same link. No fact of either is lost.
func (o *Offer) Merge(other *Offer) {
	o.Revoked = o.Revoked || other.Revoked
	o.Shared = o.Shared || other.Shared
	o.Taken = max(o.Taken, other.Taken)
	last := o.LastEpoch()
	if other.LastEpoch() > last {
		o.Departures[last] = other.LastEpoch()
	}
	for key, theirs := range other.Applicants {
		own, ok := o.Applicants[key]
		if ok {
			theirs = mergeApplicants(own, theirs)
		}
		o.Applicants[key] = theirs
	}
}

// mergeApplicants returns the later revision, with the decisions of both.
func mergeApplicants(a, b Applicant) Applicant {
	var anyKey crypto.PublicKey
	if bytes.Compare(appendApplicant(nil, anyKey, b), appendApplicant(nil, anyKey, a)) > 0 { // the revision comes first
		a, b = b, a
	}
	a.Counted = a.Counted || b.Counted
	a.Declined = a.Declined || b.Declined
	if b.Rested.After(a.Rested) {
		a.Rested = b.Rested
	}
	a.Waiting = a.Waiting && !a.Declined && a.Rested.IsZero()
	return a
}

// MergeAll merges each of others into the offer for the same link, or else appends it.
func MergeAll(offers, others []*Offer) []*Offer {
	for _, other := range others {
		i := slices.IndexFunc(offers, func(o *Offer) bool { return o.Secret == other.Secret })
		if i >= 0 {
			offers[i].Merge(other)
		} else {
			offers = append(offers, other)
		}
	}
	return offers
}
