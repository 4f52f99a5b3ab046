// Package recordwire has the requests about an identity's records that relays and clients share (docs/spec/records.md).
package recordwire

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
)

// Names in capabilities, requests and notices.
const (
	Feature     = "records"
	ListVerb    = "list_records"
	GetVerb     = "get_record"
	PutVerb     = "put_record"
	NoticeEvent = "records_changed"
)

// Limits, which are the same at every relay.
const (
	MaxSize    = 41_000    // of one sealed record
	MaxRecords = 64        // of one key
	MaxTotal   = 256 << 10 // of all sealed records of one key
)

// An ID is the blinded name of a record.
type ID [16]byte

// A Version identifies one content of a record. The zero Version stands for a record that does not exist.
type Version [16]byte

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, id[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(id)) {
		return hex.ErrLength
	}
	_, err := hex.Decode(id[:], text)
	return err
}

// MarshalText implements encoding.TextMarshaler.
func (v Version) MarshalText() ([]byte, error) { return ID(v).MarshalText() }

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *Version) UnmarshalText(text []byte) error { return (*ID)(v).UnmarshalText(text) }

// Data is a sealed record, which JSON has in base64url without padding.
type Data []byte

// MarshalText implements encoding.TextMarshaler.
func (d Data) MarshalText() ([]byte, error) { return base64.RawURLEncoding.AppendEncode(nil, d), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Data) UnmarshalText(text []byte) (err error) {
	*d, err = base64.RawURLEncoding.AppendDecode(nil, text)
	return err
}

// A Message is a request, an answer or a notice. Each uses only some of the fields.
type Message struct {
	Type     string         `json:"t"`
	ID       ID             `json:"id,omitzero"`
	Replaces Version        `json:"replaces,omitzero"`
	Version  Version        `json:"version,omitzero"`
	Data     Data           `json:"data,omitempty"`
	Records  map[ID]Version `json:"records,omitempty"`
	Conflict bool           `json:"conflict,omitempty"`
}

// Encode returns m as JSON.
func (m *Message) Encode() []byte {
	b, _ := json.Marshal(m) // all its fields can be encoded
	return b
}

// Decode checks the types and sizes of a message's fields. Its errors quote none of them.
func Decode(b []byte) (*Message, error) {
	m := new(Message)
	err := json.Unmarshal(b, m)
	switch {
	case err != nil:
		return nil, errors.New("ids and versions must have 32 hexadecimal digits, and data must be base64url without padding")
	case len(m.Data) > MaxSize:
		return nil, fmt.Errorf("data must have at most %d bytes", MaxSize)
	case len(m.Records) > MaxRecords:
		return nil, fmt.Errorf("a list must have at most %d records", MaxRecords)
	case (m.Version == Version{}) != (len(m.Data) == 0):
		return nil, errors.New("version and data must be given together")
	case m.ID == ID{} && (m.Type == GetVerb || m.Type == PutVerb):
		return nil, errors.New("id is missing")
	}
	return m, nil
}
