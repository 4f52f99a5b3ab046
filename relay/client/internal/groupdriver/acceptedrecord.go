package groupdriver

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
)

// acceptedName is the name of the identity's record of its groups (spec groups.md, "Several devices").
const acceptedName = "groups"

const (
	acceptedVersion = 1
	usualEntrySize  = 64 // bytes
)

// MaxAlias is the most bytes of the name that a user gives a group.
const MaxAlias = 255

var errAcceptedRecord = errors.New("client: the identity's record of its groups was written by a newer version; upgrade this program")

// An acceptedGroup is an entry of the record.
type acceptedGroup struct {
	groups.Membership
	alias       string
	aliasSerial uint32 // counts the changes of alias
	requests    uint32 // counts the beginnings and ends of requests to join, so it is odd during one
}

// wasJoined reports whether a device has been a member. Otherwise one has only asked to join.
func (g acceptedGroup) wasJoined() bool   { return g.Membership != groups.Membership{} }
func (g acceptedGroup) isAccepted() bool  { return g.wasJoined() && g.IsActive() }
func (g acceptedGroup) isRequested() bool { return g.requests%2 == 1 }

func (g acceptedGroup) merge(other acceptedGroup) acceptedGroup {
	if cmp.Or(cmp.Compare(other.aliasSerial, g.aliasSerial), cmp.Compare(other.alias, g.alias)) > 0 {
		g.alias, g.aliasSerial = other.alias, other.aliasSerial
	}
	g.Membership, g.requests = g.Merge(other.Membership), max(g.requests, other.requests)
	return g
}

func (g *acceptedGroup) numbers() []*uint32 {
	return []*uint32{&g.Since, &g.Admins, &g.Ended, &g.EndedAdmins, &g.aliasSerial, &g.requests}
}

// An acceptedRecord has the hosted groups that one of an identity's devices has joined, and those that one has asked to join.
type acceptedRecord map[Name]acceptedGroup

func compareNames(a, b Name) int {
	return cmp.Or(bytes.Compare(a.Owner[:], b.Owner[:]), bytes.Compare(a.ID[:], b.ID[:]))
}

func (r acceptedRecord) names() []Name { return slices.SortedFunc(maps.Keys(r), compareNames) }

// hasAlias reports whether a group that is still accepted has an alias.
func (r acceptedRecord) hasAlias(alias string) bool {
	for _, g := range r {
		if alias != "" && g.alias == alias && g.isAccepted() {
			return true
		}
	}
	return false
}

func (g acceptedGroup) appendTo(b []byte, n Name) []byte {
	b = append(append(b, n.Owner[:]...), n.ID[:]...)
	for _, number := range g.numbers() {
		b = binary.AppendUvarint(b, uint64(*number))
	}
	return append(append(b, byte(len(g.alias))), g.alias...)
}

// indispensable is the importance of an entry that a full record never drops.
const indispensable = math.MaxUint64

func (g acceptedGroup) importance() uint64 {
	switch {
	case g.isAccepted() && g.alias != "":
		return indispensable
	case g.isAccepted() || g.isRequested():
		return math.MaxUint32 + 1
	}
	return uint64(g.Ended)
}

// encode leaves out entries until the result has room in a record: first those of groups that were left longest ago, and then
// those without an alias. A client that has had many groups writes a full record at each change.
func (r acceptedRecord) encode() []byte {
	type entry struct {
		encoded    []byte // begins with the name
		importance uint64
	}
	entries := make([]entry, 0, len(r))
	size := 1
	for n, g := range r {
		encoded := g.appendTo(make([]byte, 0, usualEntrySize), n)
		entries = append(entries, entry{encoded, g.importance()})
		size += len(encoded)
	}
	byName := func(a, b entry) int { return bytes.Compare(a.encoded, b.encoded) }
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(a.importance, b.importance), byName(a, b)) })
	for size > records.MaxData && entries[0].importance != indispensable {
		size -= len(entries[0].encoded)
		entries = entries[1:]
	}
	slices.SortFunc(entries, byName)
	b := append(make([]byte, 0, size), acceptedVersion)
	for _, e := range entries {
		b = append(b, e.encoded...)
	}
	return b
}

// decodeAccepted returns an empty record for no data.
func decodeAccepted(b []byte) (acceptedRecord, error) {
	r := make(acceptedRecord, len(b)/usualEntrySize)
	if len(b) == 0 {
		return r, nil
	}
	if b[0] != acceptedVersion {
		return nil, errAcceptedRecord
	}
	for b = b[1:]; len(b) > 0; {
		const nameSize = len(crypto.PublicKey{}) + len(crypto.GroupID{})
		if len(b) < nameSize {
			return nil, errAcceptedRecord
		}
		n := Name{crypto.PublicKey(b), crypto.GroupID(b[len(crypto.PublicKey{}):])}
		b = b[nameSize:]
		var g acceptedGroup
		for _, number := range g.numbers() {
			value, size := binary.Uvarint(b)
			if size <= 0 || value > math.MaxUint32 {
				return nil, errAcceptedRecord
			}
			*number, b = uint32(value), b[size:]
		}
		if len(b) == 0 || len(b) <= int(b[0]) || !utf8.Valid(b[1:][:b[0]]) {
			return nil, errAcceptedRecord
		}
		g.alias, b = string(b[1:][:b[0]]), b[1:][b[0]:]
		r[n] = g
	}
	return r, nil
}

// mergeAccepted is a records.Merge.
func mergeAccepted(own, theirs []byte) ([]byte, error) {
	ours, err := decodeAccepted(own)
	if err != nil {
		return nil, err
	}
	merged, err := decodeAccepted(theirs)
	if err != nil || len(ours) == 0 {
		return theirs, err
	}
	for n, g := range ours {
		merged[n] = g.merge(merged[n])
	}
	return merged.encode(), nil
}
