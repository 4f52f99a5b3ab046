// Package pushwire has the formats of Web Push that relays and clients share (docs/spec/push.md).
package pushwire

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
)

// Names in capabilities and requests.
const (
	Feature     = "push"
	PutVerb     = "put_push"
	DeleteVerb  = "delete_push"
	ListsVerb   = "change_push_lists"
	SilenceVerb = "silence_others"
)

// Limits of a put_push.
const (
	MaxEndpoint = 2048
	MaxLogs     = 1024
	MaxMuted    = 256
	MaxTitle    = 64
	MaxURL      = 256
)

// DeviceSize is the length of a device's id.
const DeviceSize = 16

// Bytes is a binary field, which JSON has in base64url without padding.
type Bytes []byte

// MarshalText implements encoding.TextMarshaler.
func (b Bytes) MarshalText() ([]byte, error) { return base64.RawURLEncoding.AppendEncode(nil, b), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *Bytes) UnmarshalText(text []byte) (err error) {
	*b, err = base64.RawURLEncoding.AppendDecode(nil, text)
	return err
}

// A Put holds the fields of a put_push.
type Put struct {
	Device   Bytes  `json:"device,omitempty"`
	Endpoint string `json:"endpoint"`
	P256DH   Bytes  `json:"p256dh"`
	Auth     Bytes  `json:"auth"`
	Logs     Bytes  `json:"logs,omitempty"`
	Muted    Bytes  `json:"muted,omitempty"`
	Title    string `json:"title,omitempty"`
	URL      string `json:"url,omitempty"`
}

// DecodePut checks the types and lengths of a request's fields. Its errors quote none of them.
func DecodePut(request []byte) (*Put, error) {
	p := new(Put)
	switch err := json.Unmarshal(request, p); {
	case err != nil:
		return nil, errors.New("all fields must be strings, and device, p256dh, auth, logs and muted must be base64url without padding")
	case !isDevice(p.Device):
		return nil, errDevice
	case p.Endpoint == "" || len(p.Endpoint) > MaxEndpoint:
		return nil, errors.New("endpoint must have 1 to 2,048 bytes")
	case len(p.Auth) != AuthSize:
		return nil, errors.New("auth must have 16 bytes")
	case len(p.Title) > MaxTitle:
		return nil, errors.New("title must have at most 64 bytes")
	case len(p.URL) > MaxURL:
		return nil, errors.New("url must have at most 256 bytes")
	}
	if err := checkLists(p.Logs, p.Muted); err != nil {
		return nil, err
	}
	return p, nil
}

func checkLists(logs, muted Bytes) error {
	switch {
	case len(logs)%32 != 0 || len(logs) > 32*MaxLogs:
		return errors.New("logs must be at most 1,024 ids of 32 bytes")
	case len(muted)%32 != 0 || len(muted) > 32*MaxMuted:
		return errors.New("muted must be at most 256 keys of 32 bytes")
	}
	return nil
}

// A ListChange holds the fields of a change_push_lists.
type ListChange struct {
	Logs   Bytes `json:"logs,omitempty"`
	Muted  Bytes `json:"muted,omitempty"`
	Remove bool  `json:"remove,omitempty"`
}

// DecodeListChange checks the types and lengths of those fields.
func DecodeListChange(request []byte) (*ListChange, error) {
	c := new(ListChange)
	if err := json.Unmarshal(request, c); err != nil {
		return nil, errors.New("logs and muted must be base64url without padding, and remove must be a boolean")
	}
	if err := checkLists(c.Logs, c.Muted); err != nil {
		return nil, err
	}
	return c, nil
}

// A Sender holds the fields by which capabilities, delete_push and silence_others name the device that sends them.
type Sender struct {
	Device       Bytes `json:"device,omitempty"`
	EndpointHash Bytes `json:"endpoint_hash,omitempty"` // SHA-256; not in capabilities
}

// HasEndpoint reports whether EndpointHash is that of an endpoint.
func (s *Sender) HasEndpoint(endpoint string) bool {
	hash := sha256.Sum256([]byte(endpoint))
	return bytes.Equal(hash[:], s.EndpointHash)
}

// DecodeSender checks the types and lengths of those fields.
func DecodeSender(request []byte) (*Sender, error) {
	s := new(Sender)
	switch err := json.Unmarshal(request, s); {
	case err != nil:
		return nil, errors.New("device and endpoint_hash must be base64url without padding")
	case !isDevice(s.Device):
		return nil, errDevice
	case len(s.EndpointHash) != 0 && len(s.EndpointHash) != sha256.Size:
		return nil, errors.New("endpoint_hash must have 32 bytes")
	}
	return s, nil
}

var errDevice = errors.New("device must have 16 bytes, which are not all zero")

// isDevice also accepts an absent field.
func isDevice(id Bytes) bool {
	return len(id) == 0 || len(id) == DeviceSize && [DeviceSize]byte(id) != [DeviceSize]byte{}
}

// A Push is the plaintext of a push, in the form of a declarative push message.
type Push struct {
	WebPush      int          `json:"web_push"` // 8030
	Mutable      bool         `json:"mutable"`
	Notification Notification `json:"notification"`
}

// A Notification is what a browser shows if the service worker does not replace it.
type Notification struct {
	Title    string `json:"title"`
	Navigate string `json:"navigate,omitempty"`
	Tag      Bytes  `json:"tag"`
	Mutable  bool   `json:"mutable"` // WebKit read it only here until August 2025 (its bug 296770)
	Data     Data   `json:"data"`
}

// Data is the part of a push that is meant for sotto's clients. Keys and the log's id are in hex.
type Data struct {
	Version int    `json:"sotto"` // 1
	To      string `json:"to"`
	From    string `json:"from"`
	Log     string `json:"log,omitempty"`
	Count   int    `json:"count"`
	Frame   Bytes  `json:"frame,omitempty"`
}
