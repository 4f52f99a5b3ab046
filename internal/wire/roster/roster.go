// Package roster signs, verifies and orders the member lists of groups (spec groups.md, "Rosters").
package roster

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fields"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// MaxMembers is how many members a roster lists at most, beside the owner.
const MaxMembers = 256

// MaxEpochLead is how far ahead of the clock an admin may set a roster's epoch.
const MaxEpochLead = 24 * time.Hour

// OwnerEpochLead is the same for the owner. It is larger, so that the owner can always exceed an admin's epoch.
const OwnerEpochLead = MaxEpochLead + time.Hour

const version = 1

// Errors of Parse and CheckEpoch.
var (
	ErrMalformed = errors.New("malformed roster")
	ErrSignature = errors.New("the roster is not signed by the group's owner or an admin")
	ErrEpoch     = errors.New("the roster's epoch is more than a day ahead; check the clocks")
)

// Address returns the name under which a relay knows a group.
func Address(owner crypto.PublicKey, id crypto.GroupID) logs.Group {
	sum := sha256.Sum256(slices.Concat([]byte(label.Group), owner[:], id[:]))
	return logs.Group(sum[:])
}

// Admins is the part of a roster that only the owner can sign.
type Admins struct {
	Owner     crypto.PublicKey
	Group     crypto.GroupID
	Serial    uint32
	Keys      []crypto.PublicKey // in ascending order
	signature [64]byte
}

// SignAdmins returns a signed list of admins, who may be given in any order.
func SignAdmins(owner *crypto.Identity, group crypto.GroupID, serial uint32, keys []crypto.PublicKey) Admins {
	a := Admins{Owner: owner.Public(), Group: group, Serial: serial}
	a.Keys = slices.Compact(slices.SortedFunc(slices.Values(keys), compareKeys))
	a.signature = owner.Sign(a.append([]byte(label.Admins)))
	return a
}

func (a *Admins) append(b []byte) []byte {
	b = append(append(append(b, version), a.Owner[:]...), a.Group[:]...)
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(b, a.Serial), uint16(len(a.Keys)))
	for _, k := range a.Keys {
		b = append(b, k[:]...)
	}
	return b
}

// Encode returns the list with its signature, as it begins a roster.
func (a *Admins) Encode() []byte { return append(a.append(nil), a.signature[:]...) }

// ParseAdmins decodes and verifies the result of Encode.
func ParseAdmins(b []byte) (Admins, error) {
	in := newReader(b)
	v, a := in.Uint8(), in.admins()
	if v != version || in.Failed || len(in.Rest) > 0 {
		return Admins{}, ErrMalformed
	} else if !a.isSigned() {
		return Admins{}, ErrSignature
	}
	return a, nil
}

func (a *Admins) isSigned() bool {
	return crypto.Verify(a.Owner, a.append([]byte(label.Admins)), &a.signature) == nil
}

// Has reports whether k is the owner or an admin.
func (a *Admins) Has(k crypto.PublicKey) bool { return k == a.Owner || slices.Contains(a.Keys, k) }

// A Member is a key on a roster.
type Member struct {
	Key   crypto.PublicKey
	Since uint32 // the epoch in which it joined
}

// A Roster lists the members of a group. One that Sign or Parse has returned is valid, and must not be
// modified.
type Roster struct {
	Admins   Admins
	Serial   uint32
	Epoch    uint32
	Previous [16]byte         // the ID of the roster that it replaces, or zero
	Relay    crypto.PublicKey // zero unless it is hosted
	Members  []Member         // in ascending order, without the owner
	KeyBlock []byte           // empty if it is not hosted, or came in a letter

	// Set by Sign and Parse.
	Signer  crypto.PublicKey
	ID      [16]byte
	Encoded []byte // without the key block
}

// Sign returns a signed roster with the fields of r, whose members may be in any order.
func Sign(signer *crypto.Identity, r Roster) (*Roster, error) {
	b := append(r.Admins.append([]byte(label.Roster)), r.Admins.signature[:]...)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, r.Serial), r.Epoch)
	digest := sha256.Sum256(r.KeyBlock)
	b = append(append(append(b, r.Previous[:]...), r.Relay[:]...), digest[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.Members)))
	for _, m := range slices.SortedFunc(slices.Values(r.Members), func(a, b Member) int { return compareKeys(a.Key, b.Key) }) {
		b = binary.BigEndian.AppendUint32(append(b, m.Key[:]...), m.Since)
	}
	key := signer.Public()
	b = append(b, key[:]...)
	signature := signer.Sign(b)
	return Parse(slices.Concat(b[len(label.Roster):], signature[:], r.KeyBlock))
}

// Parse decodes and verifies a roster, and the key block if that follows. The result aliases b.
func Parse(b []byte) (*Roster, error) { return parse(b, true) }

// parse is Parse, but verifies the bytes after the roster only if they should be the whole key block.
func parse(b []byte, wholeBlock bool) (*Roster, error) {
	in, r := newReader(b), new(Roster)
	if v := in.Uint8(); v != version && !in.Failed {
		return nil, fmt.Errorf("%w: version %d needs a newer release", ErrMalformed, v)
	}
	r.Admins = in.admins()
	r.Serial, r.Epoch, r.Previous, r.Relay = in.Uint32(), in.Uint32(), [16]byte(in.Next(16)), in.key()
	digest := [32]byte(in.Next(32))
	for range in.count() {
		r.Members = append(r.Members, Member{in.key(), in.Uint32()})
	}
	r.Signer = in.key()
	signature := [64]byte(in.Next(64))
	if in.Failed || !r.isWellFormed() || len(in.Rest) > 0 && (!r.IsHosted() || wholeBlock && sha256.Sum256(in.Rest) != digest) {
		return nil, ErrMalformed
	}
	r.Encoded, r.KeyBlock = slices.Clip(b[:len(b)-len(in.Rest)]), in.Rest
	if !r.IsAdmin(r.Signer) || !r.Admins.isSigned() ||
		crypto.Verify(r.Signer, append([]byte(label.Roster), r.Encoded[:len(r.Encoded)-len(signature)]...), &signature) != nil {
		return nil, ErrSignature
	}
	sum := sha256.Sum256(r.Encoded)
	r.ID = [16]byte(sum[:])
	return r, nil
}

func (r *Roster) isWellFormed() bool {
	for i, m := range r.Members {
		if m.Key == r.Admins.Owner || i > 0 && compareKeys(r.Members[i-1].Key, m.Key) >= 0 {
			return false
		}
	}
	for i, k := range r.Admins.Keys {
		if _, ok := r.Member(k); !ok || i > 0 && compareKeys(r.Admins.Keys[i-1], k) >= 0 {
			return false
		}
	}
	return r.Admins.Serial > 0 && r.Serial > 0 && r.Epoch > 0
}

// CheckEpoch returns ErrEpoch if the epoch is so high that it could prevent later ones.
func (r *Roster) CheckEpoch(now time.Time) error {
	lead := MaxEpochLead
	if r.Signer == r.Admins.Owner {
		lead = OwnerEpochLead
	}
	if int64(r.Epoch) > now.Add(lead).Unix() {
		return ErrEpoch
	}
	return nil
}

// Address returns the address of the roster's group.
func (r *Roster) Address() logs.Group { return Address(r.Admins.Owner, r.Admins.Group) }

// IsHosted reports whether the roster names a relay.
func (r *Roster) IsHosted() bool { return r.Relay != crypto.PublicKey{} }

// Member finds a listed member. The owner is not one.
func (r *Roster) Member(k crypto.PublicKey) (Member, bool) {
	i, ok := slices.BinarySearchFunc(r.Members, k, func(m Member, k crypto.PublicKey) int { return compareKeys(m.Key, k) })
	if !ok {
		return Member{}, false
	}
	return r.Members[i], true
}

// Has reports whether k is the owner or a member.
func (r *Roster) Has(k crypto.PublicKey) bool {
	_, ok := r.Member(k)
	return ok || k == r.Admins.Owner
}

// IsAdmin reports whether k is the owner or an admin.
func (r *Roster) IsAdmin(k crypto.PublicKey) bool { return r.Admins.Has(k) }

// Compare returns a positive number if r is newer than other, and a negative one if it is older.
func (r *Roster) Compare(other *Roster) int {
	return cmp.Or(cmp.Compare(r.Admins.Serial, other.Admins.Serial), cmp.Compare(r.Serial, other.Serial))
}

// Replaces reports whether a relay that has old accepts r in its place (spec logs.md, "Rosters").
func (r *Roster) Replaces(old *Roster, repair bool) bool {
	if r.Compare(old) <= 0 {
		return false
	}
	return r.Previous == old.ID || repair && (r.Admins.Serial > old.Admins.Serial || r.Serial-old.Serial >= 2)
}

// Overrules reports whether r, which the owner has based on the list of admins with the given serial, may replace old
// without being its successor. It may overtake an admin, but not another of the owner's own sessions.
func (r *Roster) Overrules(old *Roster, basis uint32) bool {
	return r.Previous == old.ID || old.Admins.Serial == basis && old.Signer != old.Admins.Owner
}

func compareKeys(a, b crypto.PublicKey) int { return bytes.Compare(a[:], b[:]) }

// A reader takes the fields of this package's formats.
type reader struct{ fields.Reader }

func newReader(b []byte) reader { return reader{fields.Reader{Rest: b}} }

func (r *reader) key() crypto.PublicKey { return crypto.PublicKey(r.Next(32)) }

// admins reads a list of admins, after its version.
func (r *reader) admins() (a Admins) {
	a.Owner, a.Group, a.Serial = r.key(), crypto.GroupID(r.Next(16)), r.Uint32()
	for range r.count() {
		a.Keys = append(a.Keys, r.key())
	}
	a.signature = [64]byte(r.Next(64))
	return a
}

// count reads the length of a list of keys.
func (r *reader) count() int {
	n := int(r.Uint16())
	if n > MaxMembers {
		r.Failed = true
		return 0
	}
	return n
}
