package roster

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A LogKey encrypts the log entries of one epoch. It is secret.
type LogKey [32]byte

// DeriveLogKey returns the log key of a group key's epoch.
func DeriveLogKey(k *crypto.GroupKey) LogKey {
	b := k.Content().Data // group id ‖ epoch ‖ secret
	name, secret := b[:len(b)-32], b[len(b)-32:]
	key, err := hkdf.Key(sha256.New, secret, nil, label.LogKey+string(name), len(LogKey{}))
	if err != nil {
		panic(err) // only for an invalid length
	}
	return LogKey(key)
}

// AEAD returns AES-256-GCM that puts a random nonce before the ciphertext.
func (k LogKey) AEAD() cipher.AEAD {
	block, err := aes.NewCipher(k[:])
	if err != nil {
		panic(err) // only for an invalid length
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // only for a cipher other than AES
	}
	return aead
}

// An EpochKey is a log key with its epoch.
type EpochKey struct {
	Epoch uint32
	Key   LogKey
}

// LogKeys holds a group's log keys in the order of their epochs. Rosters that have forked can give an
// epoch several.
type LogKeys []EpochKey

// Limits of LogKeys. The second bounds the attempts to decrypt an entry.
const (
	maxLogKeys   = 2048
	maxEpochKeys = 4
)

// Of returns the keys of an epoch.
func (keys LogKeys) Of(epoch uint32) LogKeys {
	from, _ := slices.BinarySearchFunc(keys, epoch, func(k EpochKey, epoch uint32) int { return cmp.Compare(k.Epoch, epoch) })
	to := from
	for to < len(keys) && keys[to].Epoch == epoch {
		to++
	}
	return keys[from:to:to]
}

// With returns keys and more together. The last of more is the current key. Only that one can displace
// another, so a key block full of invented keys destroys no real ones.
func (keys LogKeys) With(more LogKeys) LogKeys {
	all := slices.Clone(keys)
	for i, k := range slices.Backward(more) {
		same, isCurrent := all.Of(k.Epoch), i == len(more)-1
		switch {
		case slices.Contains(same, k):
			continue
		case len(same) < maxEpochKeys && len(all) < maxLogKeys:
		case !isCurrent:
			continue
		case len(same) == maxEpochKeys:
			same[len(same)-1] = k
			continue
		default:
			all = all[1:]
		}
		at, _ := slices.BinarySearchFunc(all, k.Epoch, func(k EpochKey, epoch uint32) int { return cmp.Or(cmp.Compare(k.Epoch, epoch), -1) })
		all = slices.Insert(all, at, k)
	}
	return all
}

// Append appends each epoch and its key to dst.
func (keys LogKeys) Append(dst []byte) []byte {
	for _, k := range keys {
		dst = append(binary.BigEndian.AppendUint32(dst, k.Epoch), k.Key[:]...)
	}
	return dst
}

// ParseLogKeys decodes the result of LogKeys.Append.
func ParseLogKeys(b []byte) (keys LogKeys, err error) {
	for in := newReader(b); len(in.Rest) > 0; {
		if keys = append(keys, EpochKey{in.Uint32(), LogKey(in.Next(len(LogKey{})))}); in.Failed || len(keys) > maxLogKeys {
			return nil, ErrMalformed
		}
	}
	slices.SortStableFunc(keys, func(a, b EpochKey) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return keys, nil
}
