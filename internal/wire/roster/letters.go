package roster

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// ContentType is that of a ROSTER letter, and of the frames in a key block.
const ContentType crypto.ContentType = 8

// Marker begins the ID of a GROUP_KEY letter whose sender keeps a roster.
const Marker = "rost"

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
	const keySize = 16 + 4 + 32
	if key, err = crypto.ParseGroupKey(data[:min(len(data), keySize)]); err != nil || len(data) == keySize {
		return key, nil, err
	}
	if r, err = Parse(data[keySize:]); err == nil && r.Admins.Group != key.ID() {
		return nil, nil, ErrMalformed
	}
	return key, r, err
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
)

const signalMarker = "grup"

// A Signal is a message about a group, in the form of a file control that released clients ignore.
type Signal struct {
	Kind  SignalKind
	Group logs.Group
	Epoch uint32 // the sender's
}

// Encode returns how the message's ID must begin, and its content.
func (s Signal) Encode() (idPrefix []byte, content crypto.Content) {
	return append([]byte(signalMarker), byte(s.Kind)), crypto.TransferControl{Transfer: s.Group, Op: crypto.TransferHave, Have: s.Epoch}.Content()
}

// ParseSignal returns the signal in a message, if it is one. Its kind may be unknown.
func ParseSignal(id [16]byte, content crypto.Content) (s Signal, ok bool) {
	if content.Type != crypto.FileControl || string(id[:len(signalMarker)]) != signalMarker {
		return Signal{}, false
	}
	c, err := crypto.ParseTransferControl(content.Data)
	return Signal{SignalKind(id[len(signalMarker)]), c.Transfer, c.Have}, err == nil && c.Op == crypto.TransferHave
}
