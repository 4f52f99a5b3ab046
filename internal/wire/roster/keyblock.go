package roster

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A KeyBlock gives the members of a hosted roster their keys.
type KeyBlock struct {
	earlier []byte                      // the encrypted log keys
	Frames  map[crypto.PublicKey][]byte // encoded SEALED frames with the group key, by recipient
}

// maxBlockKeys is how many earlier log keys a block has at most.
const maxBlockKeys = 1023

// NewKeyBlock returns a block without frames, in which current encrypts the latest of keys that do not
// follow it.
func NewKeyBlock(group logs.Group, current *crypto.GroupKey, keys LogKeys) *KeyBlock {
	key := DeriveLogKey(current)
	keys = slices.DeleteFunc(slices.Clone(keys), func(k EpochKey) bool { return k.Epoch > current.Epoch() || k.Key == key })
	keys = keys[max(0, len(keys)-maxBlockKeys):]
	return &KeyBlock{key.AEAD().Seal(nil, nil, keys.Append(nil), group[:]), make(map[crypto.PublicKey][]byte)}
}

// Open returns the log keys, of which the last is that of current. It fails if the block was made with
// another key.
func (k *KeyBlock) Open(group logs.Group, current *crypto.GroupKey) (LogKeys, error) {
	key := DeriveLogKey(current)
	plaintext, err := key.AEAD().Open(nil, nil, k.earlier, group[:])
	if err != nil {
		return nil, crypto.ErrOpen
	}
	keys, err := ParseLogKeys(plaintext)
	if err != nil || len(keys) > maxBlockKeys+1 {
		return nil, ErrMalformed
	}
	keys = slices.DeleteFunc(keys, func(k EpochKey) bool { return k.Epoch > current.Epoch() })
	return append(keys, EpochKey{current.Epoch(), key}), nil
}

// FrameID returns the ID of the frames in the key block of r, whose members may be in any order. It ties
// their key to the members for whom it was made, so that a frame from another roster of the same epoch,
// which may have listed somebody else, does not pass for one of r.
func (r *Roster) FrameID() [16]byte {
	var keys []crypto.PublicKey
	for _, m := range r.Members {
		if m.Since != r.Epoch {
			keys = append(keys, m.Key)
		}
	}
	b := binary.BigEndian.AppendUint32(append([]byte(label.KeyFrame), r.Admins.Group[:]...), r.Epoch)
	for _, k := range slices.SortedFunc(slices.Values(keys), compareKeys) {
		b = append(b, k[:]...)
	}
	sum := sha256.Sum256(b)
	return wire.MarkSealed([16]byte(sum[:]))
}

// Encode returns the block as it follows a roster.
func (k *KeyBlock) Encode() []byte {
	b := append(binary.BigEndian.AppendUint32(nil, uint32(len(k.earlier))), k.earlier...)
	for _, to := range slices.SortedFunc(maps.Keys(k.Frames), compareKeys) {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(k.Frames[to]))), k.Frames[to]...)
	}
	return b
}

// ParseKeyBlock decodes a key block, without verifying its frames. The result aliases b.
func ParseKeyBlock(b []byte) (*KeyBlock, error) {
	in := newReader(b)
	size := in.Uint32()
	if in.Failed || uint64(size) > uint64(len(in.Rest)) {
		return nil, ErrMalformed
	}
	k := &KeyBlock{in.Next(int(size)), make(map[crypto.PublicKey][]byte)}
	for len(in.Rest) > 0 {
		encoded := in.Next(int(in.Uint16()))
		f, err := frame.DecodeBrep(encoded)
		if in.Failed || err != nil || f.Type != frame.TypeSealed || len(f.Payload) < len(crypto.PublicKey{}) || len(k.Frames) > MaxMembers {
			return nil, ErrMalformed
		}
		k.Frames[crypto.PublicKey(f.Payload)] = encoded
	}
	return k, nil
}

// IsLasting reports whether a frame of a key block is sealed to its recipient's lasting card.
func IsLasting(encoded []byte) bool {
	f, err := frame.DecodeBrep(encoded)
	if err != nil {
		return false
	}
	sealed, err := frame.DecodeSealed(f.Payload)
	return err == nil && string(sealed.KeyID[:]) == label.LastingKeyID
}
