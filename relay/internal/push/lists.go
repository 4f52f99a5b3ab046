package push

import (
	"encoding/binary"
	"slices"
)

// A sharedList is a list of logs or keys that a key's devices change together. Each device sends its whole list, and
// only the difference to its previous one counts, so repeating a request changes nothing. The methods return copies.
type sharedList struct {
	Listed  []uint64 `json:"listed,omitempty"`  // sorted digests
	Removed []uint64 `json:"removed,omitempty"` // the latest is at the end
}

// joined takes the first list of a device. That may be out of date, so what another device has removed stays out.
func (l sharedList) joined(first []uint64) sharedList {
	return l.changed(nil, except(first, sorted(l.Removed)))
}

// changed takes the difference between two sorted lists of one device.
func (l sharedList) changed(before, after []uint64) sharedList {
	added, removed := except(after, before), except(before, after)
	return sharedList{
		Listed:  sorted(append(except(l.Listed, removed), added...)),
		Removed: append(except(except(l.Removed, added), removed), removed...),
	}
}

// trimmed forgets the oldest removals beyond the limit. If the list is too long, it keeps only what is in needed.
func (l sharedList) trimmed(limit int, needed []uint64) sharedList {
	l.Removed = l.Removed[max(0, len(l.Removed)-limit):]
	if len(l.Listed) > limit {
		l.Listed = except(l.Listed, except(l.Listed, sorted(needed)))
	}
	return l
}

// digest shortens a log's id or a key. Both ends of those are hashes or random.
func digest(id []byte) uint64 { return binary.BigEndian.Uint64(id) ^ binary.BigEndian.Uint64(id[24:]) }

func digests(ids [][32]byte) []uint64 {
	var all []uint64
	for _, id := range ids {
		all = append(all, digest(id[:]))
	}
	return sorted(all)
}

// sorted returns a sorted copy without repeats.
func sorted(list []uint64) []uint64 { return slices.Compact(slices.Sorted(slices.Values(list))) }

// except returns a copy of list without the elements of unwanted, which is sorted.
func except(list, unwanted []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(list), func(d uint64) bool { return contains(unwanted, d) })
}

func contains(sorted []uint64, d uint64) bool {
	_, ok := slices.BinarySearch(sorted, d)
	return ok
}
