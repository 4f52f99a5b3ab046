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

const acceptedVersion = 1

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

func (r acceptedRecord) encode() []byte {
	b := []byte{acceptedVersion}
	for _, n := range r.names() {
		g := r[n]
		b = append(append(b, n.Owner[:]...), n.ID[:]...)
		for _, number := range g.numbers() {
			b = binary.AppendUvarint(b, uint64(*number))
		}
		b = append(append(b, byte(len(g.alias))), g.alias...)
	}
	return b
}

// encodeWithin is encode, but leaves out entries until the result has room in a record: first those of groups that
// were left longest ago, and then those without an alias.
func (r acceptedRecord) encodeWithin() []byte {
	encoded := r.encode()
	excess := len(encoded) - records.MaxData
	if excess <= 0 {
		return encoded
	}
	importance := func(n Name) uint64 {
		if r[n].isAccepted() || r[n].isRequested() {
			return math.MaxUint32 + 1
		}
		return uint64(r[n].Ended)
	}
	names, kept := r.names(), maps.Clone(r)
	slices.SortStableFunc(names, func(a, b Name) int { return cmp.Compare(importance(a), importance(b)) })
	for _, n := range names {
		if excess > 0 && (!r[n].isAccepted() || r[n].alias == "") {
			excess -= len(acceptedRecord{n: r[n]}.encode()) - 1
			delete(kept, n)
		}
	}
	return kept.encode()
}

// decodeAccepted returns an empty record for no data.
func decodeAccepted(b []byte) (acceptedRecord, error) {
	r := make(acceptedRecord)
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
	return merged.encodeWithin(), nil
}
