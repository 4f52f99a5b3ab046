package roster

import (
	"crypto/hpke"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// largestBlock returns a block with all the log keys that fit, and frames for cards with X-Wing.
func largestBlock(t *testing.T) *KeyBlock {
	key, err := crypto.ParseGroupKey(slices.Repeat([]byte{1}, keySize))
	require.NoError(t, err)
	var earlier LogKeys
	for epoch := range uint32(maxLogKeys) {
		earlier = append(earlier, EpochKey{Epoch: epoch})
	}
	block := NewKeyBlock(logs.Group{}, key, earlier)
	private, err := hpke.MLKEM768X25519().GenerateKey()
	require.NoError(t, err)
	for _, to := range []crypto.PublicKey{owner.Public(), admin.Public(), member.Public()} {
		card, err := crypto.NewSealKey(to, crypto.SuiteXWing, crypto.KeyID{1}, private.PublicKey().Bytes())
		require.NoError(t, err)
		f := frame.Brep{Type: frame.TypeSealed}
		f.Payload, _, err = crypto.Seal(owner, card, f.ID, Content(key, nil))
		require.NoError(t, err)
		block.Frames[to] = f.Append(nil)
	}
	return block
}

func TestLargestKeyBlockIsValid(t *testing.T) {
	block := largestBlock(t)
	assert.Equal(t, maxEarlierSize, len(block.earlier))
	assert.Equal(t, maxKeyFrameSize, len(block.Frames[member.Public()]))
	checked, err := signed(t, func(r *Roster) { r.KeyBlock = block.Encode() }).CheckKeyBlock()
	require.NoError(t, err)
	assert.Equal(t, block, checked)
}

func TestOversizedKeyBlocks(t *testing.T) {
	frameFor := func(to crypto.PublicKey, size int) []byte {
		f := frame.Brep{Type: frame.TypeSealed, Payload: make([]byte, size-frame.BrepHeaderSize)}
		copy(f.Payload, to[:])
		return f.Append(nil)
	}
	for want, encode := range map[string]func(*KeyBlock) []byte{
		"log keys": func(k *KeyBlock) []byte {
			k.earlier = append(k.earlier, 0)
			return k.Encode()
		},
		"not listed": func(k *KeyBlock) []byte {
			k.Frames[crypto.PublicKey{9}] = frameFor(crypto.PublicKey{9}, 200)
			return k.Encode()
		},
		"frame of more than": func(k *KeyBlock) []byte {
			k.Frames[member.Public()] = frameFor(member.Public(), maxKeyFrameSize+1)
			return k.Encode()
		},
		"several frames": func(k *KeyBlock) []byte {
			return slices.Concat(k.Encode(), []byte{0, 200}, frameFor(member.Public(), 200))
		},
	} {
		r := signed(t, func(r *Roster) { r.KeyBlock = encode(largestBlock(t)) })
		_, err := r.CheckKeyBlock()
		assert.ErrorIs(t, err, ErrBlockSize, want)
		assert.ErrorContains(t, err, want)
		part := Split(r).For(member.Public(), logs.Anchor{})
		assert.Equal(t, slices.Concat([]byte{PartMarker}, r.Encoded, make([]byte, 4)), part, want)
	}
}
