package roster

import (
	"encoding/binary"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// ContentType is that of a ROSTER letter, and of the frames in a key block.
const ContentType crypto.ContentType = 8

const keySize = 16 + 4 + 32

// Marker begins the ID of a GROUP_KEY letter whose sender keeps a roster.
const Marker = "rost"

// These extend Marker by a byte. HostedMarker begins the IDs of all letters about a hosted group, except signals.
const (
	UnhostedMarker = Marker + "\x00"
	HostedMarker   = Marker + "\x01"
)

// IsDispensable reports whether a message ID is that of a signal, or of a letter about a hosted group. The group recovers
// from the loss of such a letter, so its failure is not reported to the application.
func IsDispensable(id [16]byte) bool {
	return string(id[:len(signalMarker)]) == signalMarker || string(id[:len(HostedMarker)]) == HostedMarker
}

// Content returns a group key followed by a roster, which is nil for a frame of a key block.
func Content(key *crypto.GroupKey, r *Roster) crypto.Content {
	data := key.Content().Data
	if r != nil {
		data = slices.Concat(data, r.Encoded)
	}
	return crypto.Content{Type: ContentType, Data: data}
}

// ParseContent decodes the data of Content. The roster is nil if there is none.
func ParseContent(data []byte) (key *crypto.GroupKey, r *Roster, err error) {
	if key, err = crypto.ParseGroupKey(data[:min(len(data), keySize)]); err != nil || len(data) == keySize {
		return key, nil, err
	}
	if r, err = Parse(data[keySize:]); err == nil && r.Admins.Group != key.ID() {
		return nil, nil, ErrMalformed
	}
	return key, r, err
}

// Supply returns the answer to NeedKey: a group key followed by the group's owner.
func Supply(key *crypto.GroupKey, owner crypto.PublicKey) crypto.Content {
	return crypto.Content{Type: ContentType, Data: append(key.Content().Data, owner[:]...)}
}

// ParseSupply decodes the data of Supply. ok is false for any other data.
func ParseSupply(data []byte) (key *crypto.GroupKey, owner crypto.PublicKey, ok bool) {
	if len(data) != keySize+len(owner) {
		return nil, owner, false
	}
	key, err := crypto.ParseGroupKey(data[:keySize])
	return key, crypto.PublicKey(data[keySize:]), err == nil
}

// A Removal says that a key has not been a member since an epoch, unless it has joined in that or a later one.
type Removal struct {
	Key   crypto.PublicKey
	Epoch uint32
}

// Evidence returns a letter that shows an admin a roster, together with removals that the roster proves. The letter
// begins like a key of epoch zero, which no group has.
func Evidence(r *Roster, removals []Removal) crypto.Content {
	b := binary.BigEndian.AppendUint16(slices.Concat(r.Admins.Group[:], make([]byte, 4)), uint16(len(removals)))
	for _, removal := range removals {
		b = binary.BigEndian.AppendUint32(append(b, removal.Key[:]...), removal.Epoch)
	}
	return crypto.Content{Type: ContentType, Data: append(b, r.Encoded...)}
}

// IsEvidence reports whether data of ContentType has the form of Evidence rather than of Content.
func IsEvidence(data []byte) bool { return len(data) >= 20 && binary.BigEndian.Uint32(data[16:]) == 0 }

// ParseEvidence decodes the data of Evidence, and verifies its roster.
func ParseEvidence(data []byte) (r *Roster, removals []Removal, err error) {
	in := newReader(data)
	group, epoch := crypto.GroupID(in.Next(16)), in.Uint32()
	for range in.count() {
		removals = append(removals, Removal{in.key(), in.Uint32()})
	}
	if in.Failed || epoch != 0 {
		return nil, nil, ErrMalformed
	}
	if r, err = Parse(in.Rest); err != nil {
		return nil, nil, err
	} else if r.Admins.Group != group || len(r.KeyBlock) > 0 {
		return nil, nil, ErrMalformed
	}
	return r, removals, nil
}

// A SignalKind says what a Signal asks for or reports.
type SignalKind uint8

// The kinds of spec groups.md, "Telling members".
const (
	Ask SignalKind = iota + 1
	Changed
	Removed
	Leave
	Host
	NeedKey
	NeedFrame
)

const signalMarker = "grup"

// A Signal is a message about a group, in the form of a file control.
type Signal struct {
	Kind  SignalKind
	Group logs.Group
	Epoch uint32 // the sender's
}

// Encode returns how the message's ID must begin, and its content.
func (s Signal) Encode() (idPrefix []byte, content crypto.Content) {
	return append([]byte(signalMarker), byte(s.Kind)), filepart.Control{Transfer: s.Group, Op: filepart.Have, Have: s.Epoch}.Content()
}

// ParseSignal returns the signal in a message, if it is one. Its kind may be unknown.
func ParseSignal(id [16]byte, content crypto.Content) (s Signal, ok bool) {
	if content.Type != crypto.FileControl || string(id[:len(signalMarker)]) != signalMarker {
		return Signal{}, false
	}
	c, err := filepart.ParseControl(content.Data)
	return Signal{SignalKind(id[len(signalMarker)]), c.Transfer, c.Have}, err == nil && c.Op == filepart.Have
}
