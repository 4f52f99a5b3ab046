package handshake

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

// Every challenge and nonce states the protocol number of the side that has made it:
//
//	"sotto\x00" ‖ number u16 ‖ random 24
//
// The signatures thus cover both numbers, and a client of handshake v1 sees 32 bytes as usual.
const numberMarker = "sotto\x00"

// newNumbered returns a challenge or a nonce.
func newNumbered(random io.Reader) ([32]byte, error) {
	b, err := newRandom(random)
	if err != nil {
		return b, err
	}
	copy(b[:], numberMarker)
	binary.BigEndian.PutUint16(b[len(numberMarker):], protocol.Number)
	return b, nil
}

// checkNumber refuses a challenge or nonce with another protocol number, or none. who names its maker in the error.
func checkNumber(b [32]byte, who string) error {
	number := protocol.None
	if rest, ok := bytes.CutPrefix(b[:], []byte(numberMarker)); ok {
		number = int(binary.BigEndian.Uint16(rest))
	}
	if err := protocol.Check(number); err != nil {
		return &Error{frame.CodeDenied, fmt.Errorf("the %s %w", who, err)}
	}
	return nil
}
