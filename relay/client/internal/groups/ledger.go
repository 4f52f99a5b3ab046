package groups

import (
	"cmp"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

const (
	maxRemovals  = roster.MaxMembers
	maxWitnesses = 16

	// restartSerial follows the highest serial. Serials from here on say nothing about the order of events.
	restartSerial = 1 << 31
)

// A Ledger remembers who has left and joined a group, so that a roster from another fork neither brings a
// removed key back nor loses a newcomer. Its methods do not modify it.
type Ledger struct {
	Removed []roster.Removal // oldest first
	Missed  uint32           // removals up to this epoch may be unknown

	// Witnesses are the rosters, newest first and without key blocks, that bear out a removal or outrank the
	// client's roster.
	Witnesses []*roster.Roster

	Joined    []Addition // of listed members whose arrival the client has seen
	Overtaken []Addition // of keys that the roster lacks although nobody removed them; only admins keep these
}

// An Addition is the arrival of a member.
type Addition struct {
	Key    crypto.PublicKey
	Since  uint32
	Serial uint32           // of the roster that added it
	By     crypto.PublicKey // who signed that
}

// order compares two rosters of a group, and is positive if a is the newer.
func order(a, b *roster.Roster) int {
	switch {
	case a.IsHosted() && b.IsHosted():
		return a.Compare(b)
	case a.IsHosted(): // unless the owner has stopped before it could store a, and has gone on without a host
		return cmp.Or(cmp.Compare(a.Admins.Serial, b.Admins.Serial), 1)
	case b.IsHosted():
		return -order(b, a)
	}
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), a.Compare(b)) // a restored owner repeats serials
}

// since returns the epoch in which a member of r has joined, or zero if r claims one that has not begun.
func since(m roster.Member, r *roster.Roster) uint32 {
	if m.Since > r.Epoch {
		return 0
	}
	return m.Since
}

// withoutBlock returns a roster that shares no memory with the key block of r.
func withoutBlock(r *roster.Roster) *roster.Roster {
	bare := *r
	bare.Encoded, bare.KeyBlock = slices.Clone(r.Encoded), nil
	return &bare
}

// bearsOut reports whether a roster shows a removal.
func bearsOut(r *roster.Roster, removal roster.Removal) bool {
	return r.Epoch >= removal.Epoch && !r.Has(removal.Key)
}

// outranks reports whether the successor of r must get past w in order or in epoch.
func outranks(w, r *roster.Roster) bool { return w.Epoch > r.Epoch || order(w, r) > 0 }

// removedAt returns the epoch of a key's latest removal, or zero.
func (l Ledger) removedAt(k crypto.PublicKey) uint32 {
	for _, removal := range l.Removed {
		if removal.Key == k {
			return removal.Epoch
		}
	}
	return 0
}

func (l Ledger) isRemoved(k crypto.PublicKey, since uint32) bool { return since < l.removedAt(k) }

// conflicts returns the keys that r lists although they have been removed.
func (l Ledger) conflicts(r *roster.Roster) (keys []crypto.PublicKey) {
	for _, removal := range l.Removed {
		if m, listed := r.Member(removal.Key); listed && since(m, r) < removal.Epoch {
			keys = append(keys, removal.Key)
		}
	}
	return keys
}

// epoch returns the highest epoch of the removals and witnesses.
func (l Ledger) epoch() (epoch uint32) {
	for _, removal := range l.Removed {
		epoch = max(epoch, removal.Epoch)
	}
	for _, w := range l.Witnesses {
		epoch = max(epoch, w.Epoch)
	}
	return epoch
}

// needsRepair reports whether an admin has to replace the roster r.
func (l Ledger) needsRepair(r *roster.Roster) bool {
	return len(l.Overtaken) > 0 || len(l.conflicts(r)) > 0 || slices.ContainsFunc(l.Witnesses, func(w *roster.Roster) bool { return outranks(w, r) })
}

// shownBy returns the removals that a roster bears out.
func (l Ledger) shownBy(r *roster.Roster) []roster.Removal {
	return filter(l.Removed, func(removal roster.Removal) bool { return bearsOut(r, removal) })
}

// withRemoval records that a key was removed in an epoch.
func (l Ledger) withRemoval(k crypto.PublicKey, epoch uint32) Ledger {
	if epoch <= l.removedAt(k) {
		return l
	}
	l.Removed = append(filter(l.Removed, func(r roster.Removal) bool { return r.Key != k }), roster.Removal{Key: k, Epoch: epoch})
	if len(l.Removed) > maxRemovals {
		l.Missed, l.Removed = max(l.Missed, l.Removed[0].Epoch), l.Removed[1:]
	}
	return l
}

// follow returns the ledger after the client self has replaced the roster old, which may be nil, by r.
func (l Ledger) follow(self crypto.PublicKey, old, r *roster.Roster) Ledger {
	isAdmin := r.IsAdmin(self)
	isSuccessor := old != nil && r.Previous == old.ID
	l.Overtaken = filter(l.Overtaken, func(a Addition) bool {
		return isAdmin && !r.Has(a.Key) && old != nil && (r.Epoch == old.Epoch || isSuccessor && r.IsAdmin(a.By))
	})
	if !isSuccessor && (old == nil || r.Epoch != old.Epoch) {
		l.Missed = max(l.Missed, r.Epoch)
	}
	if old == nil {
		return l.settle(self, r)
	}
	for _, m := range old.Members {
		// A removal that is known keeps its epoch, and with that its witnesses, which may outlast the signer of r.
		if r.Has(m.Key) || l.isRemoved(m.Key, since(m, old)) {
			continue
		}
		if a := l.additionOf(m, old); isSuccessor || !isOvertaken(a, r) {
			l = l.withRemoval(m.Key, r.Epoch)
		} else if isAdmin {
			l.Overtaken = append(slices.Clip(l.Overtaken), a)
		}
	}
	l.Joined = filter(l.Joined, func(a Addition) bool { return r.Has(a.Key) })
	for _, m := range r.Members {
		if isSuccessor && r.IsHosted() && r.Serial < restartSerial && !old.Has(m.Key) {
			l.Joined = append(l.Joined, Addition{m.Key, since(m, r), r.Serial, r.Signer})
		}
	}
	return l.settle(self, r, old)
}

// additionOf returns what is known of the arrival of a member of r. Its Serial may be zero.
func (l Ledger) additionOf(m roster.Member, r *roster.Roster) Addition {
	a := Addition{By: r.Signer}
	if i := slices.IndexFunc(l.Joined, func(a Addition) bool { return a.Key == m.Key }); i >= 0 {
		a = l.Joined[i]
	}
	a.Key, a.Since = m.Key, since(m, r)
	return a
}

// isOvertaken reports whether r, which lacks a key, is too early to have removed it. In case of doubt, the
// key counts as removed.
func isOvertaken(a Addition, r *roster.Roster) bool {
	return r.Epoch <= a.Since || r.IsHosted() && r.Serial <= a.Serial
}

// newcomers returns the members of another roster that r lacks, although they cannot have been removed.
func (l Ledger) newcomers(r, other *roster.Roster) (found []Addition) {
	for _, m := range other.Members {
		a := Addition{m.Key, since(m, other), other.Serial, other.Signer}
		if r.IsAdmin(a.By) && !r.Has(a.Key) && a.Since >= max(1, l.Missed) && !l.isRemoved(a.Key, a.Since) {
			found = append(found, a)
		}
	}
	return found
}

// departures returns the members of r that another roster may have removed.
func (l Ledger) departures(r, other *roster.Roster) (found []roster.Removal) {
	for _, m := range r.Members {
		if !other.Has(m.Key) && !isOvertaken(l.additionOf(m, r), other) {
			found = append(found, roster.Removal{Key: m.Key, Epoch: other.Epoch})
		}
	}
	return found
}

// merge returns the ledger of the admin self with the roster r, who has been shown another one with some removals.
// It learns nothing unless the owner or a current admin has signed that.
func (l Ledger) merge(self crypto.PublicKey, r, other *roster.Roster, removals []roster.Removal) Ledger {
	if !r.IsAdmin(other.Signer) {
		return l
	}
	for _, removal := range removals {
		if m, listed := r.Member(removal.Key); listed && since(m, r) < removal.Epoch && bearsOut(other, removal) {
			l = l.withRemoval(removal.Key, removal.Epoch)
		}
	}
	for _, a := range l.newcomers(r, other) {
		if len(l.Overtaken) < roster.MaxMembers && !slices.ContainsFunc(l.Overtaken, func(b Addition) bool { return a.Key == b.Key }) {
			l.Overtaken = append(slices.Clip(l.Overtaken), a)
		}
	}
	return l.settle(self, r, other)
}

// settle drops the removals that no longer apply under the roster r, and the witnesses that are not needed.
func (l Ledger) settle(self crypto.PublicKey, r *roster.Roster, seen ...*roster.Roster) Ledger {
	all := slices.Concat([]*roster.Roster{r}, seen, l.Witnesses)
	valid := filter(all, func(w *roster.Roster) bool { return r.IsAdmin(w.Signer) })
	l.Removed = filter(l.Removed, func(removal roster.Removal) bool {
		shows := func(w *roster.Roster) bool { return bearsOut(w, removal) }
		m, listed := r.Member(removal.Key)
		// The owner's list of admins outweighs a removal, unless another of its own devices had not heard of that.
		byOwner := slices.ContainsFunc(valid, func(w *roster.Roster) bool { return w.Signer == self && shows(w) })
		isAppointed := r.IsAdmin(removal.Key) && (self != r.Admins.Owner || removal.Key == self || !byOwner)
		isBack := isAppointed || listed && since(m, r) >= removal.Epoch
		isOverruled := slices.ContainsFunc(all, shows) && !slices.ContainsFunc(valid, shows) // by the remover's demotion
		return !isBack && !isOverruled
	})
	l.Witnesses = nil
	for _, w := range valid {
		// A witness is no use once its signer has been demoted, so only the same signer or the owner can replace it.
		better := filter(l.Witnesses, func(b *roster.Roster) bool { return b.Signer == w.Signer || b.Signer == r.Admins.Owner })
		isNeeded := outranks(w, r) && !slices.ContainsFunc(better, func(b *roster.Roster) bool { return !outranks(w, b) }) ||
			slices.ContainsFunc(l.shownBy(w), func(removal roster.Removal) bool {
				return !slices.ContainsFunc(better, func(b *roster.Roster) bool { return bearsOut(b, removal) })
			})
		if isNeeded && len(l.Witnesses) < maxWitnesses {
			l.Witnesses = append(l.Witnesses, withoutBlock(w))
		}
	}
	return l
}
