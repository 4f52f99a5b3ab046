package roster

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// MaxLogKeys is how many log keys a roster gives its members, including the current one.
const MaxLogKeys = 1024

// LogKeys holds a group's log keys by epoch.
type LogKeys map[uint32]LogKey

// With returns the latest MaxLogKeys of both sets. For an epoch that is in both, more wins.
func (keys LogKeys) With(more LogKeys) LogKeys {
	all := make(LogKeys)
	maps.Copy(all, keys)
	maps.Copy(all, more)
	for _, epoch := range slices.Sorted(maps.Keys(all))[:max(0, len(all)-MaxLogKeys)] {
		delete(all, epoch)
	}
	return all
}

// Append appends each epoch and its key to dst, in ascending order.
func (keys LogKeys) Append(dst []byte) []byte {
	for _, epoch := range slices.Sorted(maps.Keys(keys)) {
		key := keys[epoch]
		dst = append(binary.BigEndian.AppendUint32(dst, epoch), key[:]...)
	}
	return dst
}

// ParseLogKeys decodes the result of LogKeys.Append.
func ParseLogKeys(b []byte) (LogKeys, error) {
	in, keys := reader{rest: b}, make(LogKeys)
	for len(in.rest) > 0 {
		epoch := in.uint32()
		if keys[epoch] = LogKey(in.next(len(LogKey{}))); in.failed || len(keys) > MaxLogKeys {
			return nil, ErrMalformed
		}
	}
	return keys, nil
}

// A KeyBlock gives the members of a hosted roster their keys.
type KeyBlock struct {
	earlier []byte                      // the encrypted log keys
	Frames  map[crypto.PublicKey][]byte // encoded SEALED frames with the group key, by recipient
}

// NewKeyBlock returns a block without frames, in which current encrypts those of keys that precede it.
func NewKeyBlock(group logs.Group, current *crypto.GroupKey, keys LogKeys) *KeyBlock {
	key := DeriveLogKey(current)
	keys = keys.With(LogKeys{current.Epoch(): key})
	maps.DeleteFunc(keys, func(epoch uint32, _ LogKey) bool { return epoch >= current.Epoch() })
	return &KeyBlock{key.AEAD().Seal(nil, nil, keys.Append(nil), group[:]), make(map[crypto.PublicKey][]byte)}
}

// Open returns the log keys, including that of current. It fails if the block was made with another key.
func (k *KeyBlock) Open(group logs.Group, current *crypto.GroupKey) (LogKeys, error) {
	key := DeriveLogKey(current)
	plaintext, err := key.AEAD().Open(nil, nil, k.earlier, group[:])
	if err != nil {
		return nil, crypto.ErrOpen
	}
	keys, err := ParseLogKeys(plaintext)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(keys, func(epoch uint32, _ LogKey) bool { return epoch > current.Epoch() })
	keys[current.Epoch()] = key
	return keys, nil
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
	in := reader{rest: b}
	size := in.uint32()
	if in.failed || uint64(size) > uint64(len(in.rest)) {
		return nil, ErrMalformed
	}
	k := &KeyBlock{in.next(int(size)), make(map[crypto.PublicKey][]byte)}
	for len(in.rest) > 0 {
		encoded := in.next(int(binary.BigEndian.Uint16(in.next(2))))
		f, err := frame.DecodeBrep(encoded)
		if in.failed || err != nil || f.Type != frame.TypeSealed || len(f.Payload) < len(crypto.PublicKey{}) || len(k.Frames) > MaxMembers {
			return nil, ErrMalformed
		}
		k.Frames[crypto.PublicKey(f.Payload)] = encoded
	}
	return k, nil
}
