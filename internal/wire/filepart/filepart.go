// Package filepart encodes and decodes the content types crypto.FilePart and crypto.FileControl, which carry a large
// file (spec native.md, "Files").
package filepart

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"math"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

const (
	// MaxPartSize is how many bytes a part has at most, the header of the first
	// among them.
	MaxPartSize = 256 << 10

	// MaxFileSize is the size of the largest file whose parts can all be numbered.
	MaxFileSize = math.MaxUint32 * MaxPartSize
)

// A Part is a piece of a file. It is encoded as the transfer (16 bytes), the index of the part (4 bytes, big-endian,
// from 0), flags (1 byte; bit 0 marks the last part), and the data. In part 0, the data is preceded by the length (2
// bytes) and the text of the header, which is a JSON object:
//
//	{"name":"a.txt","size":5,"sha256":"<64 hex digits>"}
//
// Other members are passed over.
type Part struct {
	Transfer [16]byte // random; of the sender's choice
	Index    uint32
	Last     bool
	Header   *Header // of part 0, otherwise nil
	Data     []byte  // of the file
}

// A Header describes a file.
type Header struct {
	Name   string // satisfies [crypto.SafeFileName]
	Size   int64  // in bytes, at most MaxFileSize
	SHA256 [32]byte
}

// A Control answers parts, or ends a transfer from either side. It is encoded as the transfer (16 bytes), the
// operation (1 byte) and, for Have, the index (4 bytes).
type Control struct {
	Transfer [16]byte
	Op       Op
	Have     uint32 // for Have, otherwise zero
}

// An Op is the operation of a Control.
type Op uint8

const (
	Accept Op = 1 // the file may come
	Have   Op = 2 // the parts up to Have, and that one, have come
	Cancel Op = 3 // the transfer is over
)

const (
	partHead    = 16 + 4 + 1
	partLast    = 1
	controlHead = 16 + 1
)

// The JSON of a header.
type headerText struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Content encodes the part for sealing. If [ParsePart] would refuse the part, the error is [crypto.ErrMalformed].
func (p *Part) Content() (crypto.Content, error) {
	b := make([]byte, 0, partHead+len(p.Data)+512)
	b = append(b, p.Transfer[:]...)
	b = binary.BigEndian.AppendUint32(b, p.Index)
	var flags byte
	if p.Last {
		flags = partLast
	}
	b = append(b, flags)
	if h := p.Header; h != nil {
		text, err := json.Marshal(headerText{h.Name, h.Size, hex.EncodeToString(h.SHA256[:])})
		if err != nil || len(text) > math.MaxUint16 {
			return crypto.Content{}, crypto.ErrMalformed
		}
		b = binary.BigEndian.AppendUint16(b, uint16(len(text)))
		b = append(b, text...)
	}
	b = append(b, p.Data...)
	if (p.Header != nil) != (p.Index == 0) || len(b)-partHead > MaxPartSize || p.Header != nil && !p.Header.isValid() {
		return crypto.Content{}, crypto.ErrMalformed
	}
	return crypto.Content{Type: crypto.FilePart, Data: b}, nil
}

// ParsePart parses the Data of a Content of type crypto.FilePart. The part's Data shares memory with b. The error is
// [crypto.ErrMalformed] if the part has unknown flags or too many bytes, or if its header is not valid JSON, has a
// path as its name, or has an impossible size.
func ParsePart(b []byte) (Part, error) {
	if len(b) < partHead || len(b)-partHead > MaxPartSize || b[partHead-1]&^partLast != 0 {
		return Part{}, crypto.ErrMalformed
	}
	p := Part{
		Transfer: [16]byte(b),
		Index:    binary.BigEndian.Uint32(b[16:]),
		Last:     b[partHead-1] == partLast,
		Data:     b[partHead:],
	}
	if p.Index > 0 {
		return p, nil
	}
	if len(p.Data) < 2 || len(p.Data) < 2+int(binary.BigEndian.Uint16(p.Data)) {
		return Part{}, crypto.ErrMalformed
	}
	n := 2 + int(binary.BigEndian.Uint16(p.Data))
	h, err := parseHeader(p.Data[2:n])
	if err != nil {
		return Part{}, err
	}
	p.Header, p.Data = h, p.Data[n:]
	return p, nil
}

func parseHeader(text []byte) (*Header, error) {
	// A map, as names would match in any case in a struct.
	var members map[string]json.RawMessage
	if !utf8.Valid(text) || json.Unmarshal(text, &members) != nil {
		return nil, crypto.ErrMalformed
	}
	h := Header{Size: -1} // so that null is no size
	var sum string
	for name, v := range map[string]any{"name": &h.Name, "size": &h.Size, "sha256": &sum} {
		if json.Unmarshal(members[name], v) != nil {
			return nil, crypto.ErrMalformed
		}
	}
	h.Name = files.ReceivedName(h.Name)
	if !fields.DecodeHex(h.SHA256[:], sum) || !h.isValid() {
		return nil, crypto.ErrMalformed
	}
	return &h, nil
}

func (h *Header) isValid() bool {
	return crypto.SafeFileName(h.Name) && h.Size >= 0 && h.Size <= MaxFileSize
}

// Content returns the control as what is sealed.
func (c Control) Content() crypto.Content {
	b := append(make([]byte, 0, controlHead+4), c.Transfer[:]...)
	b = append(b, byte(c.Op))
	if c.Op == Have {
		b = binary.BigEndian.AppendUint32(b, c.Have)
	}
	return crypto.Content{Type: crypto.FileControl, Data: b}
}

// ParseControl parses the Data of a Content of type crypto.FileControl. For an unknown operation or a wrong length,
// the error is [crypto.ErrMalformed].
func ParseControl(b []byte) (Control, error) {
	if len(b) < controlHead {
		return Control{}, crypto.ErrMalformed
	}
	c := Control{Transfer: [16]byte(b), Op: Op(b[16])}
	rest := b[controlHead:]
	switch {
	case c.Op == Have && len(rest) == 4:
		c.Have = binary.BigEndian.Uint32(rest)
	case (c.Op == Accept || c.Op == Cancel) && len(rest) == 0:
	default:
		return Control{}, crypto.ErrMalformed
	}
	return c, nil
}
