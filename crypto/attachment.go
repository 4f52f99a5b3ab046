package crypto

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// An attachment (mesh.md "Attachment") is a relay's key (32), a client's key (32),
// not-after (8, big-endian, milliseconds since 1970), and the client's signature
// (64) over a label and all of that.
const (
	attachSigned = 32 + 32 + 8

	// AttachmentSize is the length of an attachment in bytes.
	AttachmentSize = attachSigned + 64
)

// An Attachment is a client's signed statement that it is connected to a relay.
type Attachment struct {
	Relay, Client PublicKey
	NotAfter      time.Time // NotAfter has a precision of one millisecond.
}

// Attach returns a client's signed and encoded [Attachment] to a relay.
func Attach(client *Identity, relay PublicKey, notAfter time.Time) [AttachmentSize]byte {
	b := make([]byte, 0, AttachmentSize)
	b = append(b, relay[:]...)
	b = append(b, client.public[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(notAfter.UnixMilli()))
	sig := client.Sign(append([]byte(label.Attachment), b...))
	return [AttachmentSize]byte(append(b, sig[:]...))
}

// ParseAttachment reads an attachment and verifies that its client signed it. The caller must check
// whether NotAfter is past, or too far ahead. It returns ErrMalformed for a wrong length or an invalid
// time, ErrWeakKey for a weak client key, and ErrSignature for a wrong signature.
func ParseAttachment(b []byte) (Attachment, error) {
	if len(b) != AttachmentSize {
		return Attachment{}, ErrMalformed
	}
	ms := binary.BigEndian.Uint64(b[64:])
	if ms > math.MaxInt64 {
		return Attachment{}, ErrMalformed
	}
	a := Attachment{PublicKey(b), PublicKey(b[32:]), time.UnixMilli(int64(ms))}
	toSign := append([]byte(label.Attachment), b[:attachSigned]...)
	if err := Verify(a.Client, toSign, (*[64]byte)(b[attachSigned:])); err != nil {
		return Attachment{}, err
	}
	return a, nil
}
