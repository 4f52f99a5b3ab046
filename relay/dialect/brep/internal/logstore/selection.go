package logstore

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
)

// The limits on the groups that are listed for one key.
const (
	maxUsedGroups = 4096

	maxInvitations       = 1024
	maxSourceInvitations = 512
	maxOwnerInvitations  = 256
)

// selectGroups returns those of a key's groups that are listed, each kind in the order of the addresses.
//
// Groups that the key has left count with the used ones, but never displace them.
//
// Sources take turns for the invitations, and the owners of each source do too, newest roster first. Many
// rosters of one stranger therefore displace only each other.
func selectGroups(all []summary) (used, invitations []summary) {
	slices.SortFunc(all, func(a, b summary) int { return cmp.Or(b.expires.Compare(a.expires), byAddress(a, b)) })
	var left []summary
	for _, s := range all {
		switch {
		case s.Used:
			used = append(used, s)
		case s.Left:
			left = append(left, s)
		default:
			invitations = append(invitations, s)
		}
	}
	used = append(used, left...)
	used = used[:min(len(used), maxUsedGroups)]
	invitations = takeTurns(invitations, func(s summary) ([32]byte, int) { return s.Owner, maxOwnerInvitations })
	invitations = takeTurns(invitations, func(s summary) (netip.Prefix, int) {
		if !s.source.IsValid() { // it stands for many
			return s.source, maxInvitations
		}
		return s.source, maxSourceInvitations
	})
	invitations = invitations[:min(len(invitations), maxInvitations)]
	for i := range invitations {
		invitations[i].Rank = i + 1
	}
	slices.SortFunc(used, byAddress)
	slices.SortFunc(invitations, byAddress)
	return used, invitations
}

// takeTurns returns the first group of each party, then the second of each, and so on up to its limit.
func takeTurns[P comparable](groups []summary, partyOf func(summary) (party P, limit int)) []summary {
	var turns [][]summary
	taken := make(map[P]int)
	for _, s := range groups {
		party, limit := partyOf(s)
		if n := taken[party]; n < limit {
			if n == len(turns) {
				turns = append(turns, nil)
			}
			turns[n], taken[party] = append(turns[n], s), n+1
		}
	}
	return slices.Concat(turns...)
}

func byAddress(a, b summary) int { return bytes.Compare(a.address[:], b.address[:]) }
