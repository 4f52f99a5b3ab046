package roster

import (
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// PartMarker is the first byte of a ROSTER payload that has a reduced key block (spec logs.md, "Rosters").
const PartMarker = 2

// Parts makes each member's part of one hosted roster. It is safe for concurrent use.
type Parts struct {
	roster *Roster
	block  *KeyBlock
}

// Split prepares the parts of a roster that has its key block. If that is invalid or too large, their
// blocks are empty.
func Split(r *Roster) *Parts {
	block, err := r.CheckKeyBlock()
	if err != nil {
		block = new(KeyBlock)
	}
	return &Parts{r, block}
}

// For returns the ROSTER payload for a key whose READ has the given anchor.
func (p *Parts) For(key crypto.PublicKey, anchor logs.Anchor) []byte {
	hasPrevious := anchor.ID != [16]byte{} && anchor.ID == p.roster.Previous
	if hasPrevious || anchor.Seq == uint64(p.roster.Epoch) {
		return p.WithoutLogKeys(key)
	}
	return p.encode(key, p.block.earlier)
}

// WithoutLogKeys returns the ROSTER payload for a key that does not need the earlier log keys.
func (p *Parts) WithoutLogKeys(key crypto.PublicKey) []byte { return p.encode(key, nil) }

func (p *Parts) encode(key crypto.PublicKey, earlier []byte) []byte {
	reduced := KeyBlock{earlier: earlier}
	if sealed, ok := p.block.Frames[key]; ok {
		reduced.Frames = map[crypto.PublicKey][]byte{key: sealed}
	}
	return slices.Concat([]byte{PartMarker}, p.roster.Encoded, reduced.Encode())
}

// ParsePart decodes the payload after PartMarker. The roster is verified, and its KeyBlock is empty. The
// roster's signature does not cover the reduced block, so the caller must check who has signed the frame
// in it. The results alias b.
func ParsePart(b []byte) (*Roster, *KeyBlock, error) {
	r, err := parse(b, false)
	if err != nil {
		return nil, nil, err
	}
	block, err := ParseKeyBlock(r.KeyBlock)
	if err != nil || len(block.Frames) > 1 {
		return nil, nil, fmt.Errorf("%w: invalid reduced key block", ErrMalformed)
	}
	r.KeyBlock = nil
	return r, block, nil
}
