package roster

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// withKeys returns a roster of epoch 7 whose block has frames for the admin and the member.
func withKeys(t testing.TB, previous [16]byte) (*Roster, *KeyBlock) {
	block := &KeyBlock{earlier: []byte("earlier"), Frames: make(map[crypto.PublicKey][]byte)}
	for _, to := range []crypto.PublicKey{admin.Public(), member.Public()} {
		block.Frames[to] = (&frame.Brep{Type: frame.TypeSealed, Payload: to[:]}).Append(nil)
	}
	return signed(t, func(r *Roster) { r.Previous, r.KeyBlock = previous, block.Encode() }), block
}

func TestParts(t *testing.T) {
	for name, c := range map[string]struct {
		previous [16]byte
		anchor   logs.Anchor
		earlier  string
	}{
		"newcomer":                   {[16]byte{1}, logs.Anchor{}, "earlier"},
		"newcomer to a first roster": {[16]byte{}, logs.Anchor{}, "earlier"},
		"far behind":                 {[16]byte{1}, logs.Anchor{Seq: 6, ID: [16]byte{2}}, "earlier"},
		"has the previous roster":    {[16]byte{1}, logs.Anchor{Seq: 6, ID: [16]byte{1}}, ""},
		"has the epoch":              {[16]byte{1}, logs.Anchor{Seq: 7, ID: [16]byte{2}}, ""},
	} {
		whole, block := withKeys(t, c.previous)
		payload := Split(whole).For(member.Public(), c.anchor)
		require.EqualValues(t, 2, payload[0])
		r, reduced, err := ParsePart(payload[1:])
		require.NoError(t, err, name)
		assert.Equal(t, whole.ID, r.ID, name)
		assert.Empty(t, r.KeyBlock, name)
		assert.Equal(t, c.earlier, string(reduced.earlier), name)
		assert.Equal(t, map[crypto.PublicKey][]byte{member.Public(): block.Frames[member.Public()]}, reduced.Frames, name)
	}
}

func TestPartOfAnInvalidBlockIsEmpty(t *testing.T) {
	r := signed(t, func(*Roster) {})
	assert.Equal(t, slices.Concat([]byte{2}, r.Encoded, make([]byte, 4)), Split(r).For(member.Public(), logs.Anchor{}))
}

func TestInvalidParts(t *testing.T) {
	r, _ := withKeys(t, [16]byte{})
	for _, block := range [][]byte{nil, {0, 0, 0, 1}, r.KeyBlock} {
		_, _, err := ParsePart(slices.Concat(r.Encoded, block))
		assert.ErrorIs(t, err, ErrMalformed)
	}
	forged := Split(r).For(owner.Public(), logs.Anchor{})[1:]
	forged[len(r.Encoded)-1] ^= 1
	_, _, err := ParsePart(forged)
	assert.ErrorIs(t, err, ErrSignature)
}

func FuzzParsePart(f *testing.F) {
	r, _ := withKeys(f, [16]byte{})
	f.Add(Split(r).For(member.Public(), logs.Anchor{})[1:])
	f.Fuzz(func(t *testing.T, b []byte) {
		if parsed, block, err := ParsePart(b); err == nil {
			require.Equal(t, r.ID, parsed.ID, "a forged roster was accepted")
			require.Empty(t, parsed.KeyBlock)
			require.LessOrEqual(t, len(block.Frames), 1)
		}
	})
}
