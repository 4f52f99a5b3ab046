package linkframe

import (
	"encoding/binary"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
)

// A LinkCard is the payload of CARD_QUERY and CARD_ANSWER (spec mesh.md, "Cards"):
//
//	number u64 ‖ client key 32 ‖ flags u8 ‖ a card, or nothing
type LinkCard struct {
	Number      uint64 // chosen by the relay that asks, and repeated in the answer
	Client      [32]byte
	StoredFiles bool   // flag bit 0: the client can receive stored files
	Legacy      bool   // flag bit 1: the client has logged in only with handshake v1
	Erased      bool   // flag bit 2: the client has erased the card that it published
	Card        []byte // not verified
}

// Append appends the encoded payload to dst.
func (c *LinkCard) Append(dst []byte) []byte {
	var flags byte
	for bit, set := range []bool{c.StoredFiles, c.Legacy, c.Erased} {
		if set {
			flags |= 1 << bit
		}
	}
	dst = append(binary.BigEndian.AppendUint64(dst, c.Number), c.Client[:]...)
	return append(append(dst, flags), c.Card...)
}

// DecodeLinkCard decodes a payload. It ignores unknown flags, such as bit 3 in the copies that release 68a70bdd has stored.
// Card refers to b. The error wraps frame.ErrMalformed.
func DecodeLinkCard(b []byte) (LinkCard, error) {
	const flagsOffset = 8 + 32
	if len(b) <= flagsOffset {
		return LinkCard{}, fmt.Errorf("%w: card payload is too short", frame.ErrMalformed)
	}
	flags := b[flagsOffset]
	return LinkCard{
		Number: binary.BigEndian.Uint64(b), Client: [32]byte(b[8:]), Card: b[flagsOffset+1:],
		StoredFiles: flags&1 != 0, Legacy: flags&2 != 0, Erased: flags&4 != 0,
	}, nil
}
