package crypto

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A recovery key is this prefix, followed by the seed and its checksum in nine groups of eight hexadecimal digits.
const recoveryPrefix = "sotto-recovery-v1"

// FormatRecoveryKey returns an identity as one line of text, for people to save and to type. It is the same text as that
// of the SDK's formatRecoveryKey. Whoever has it can be that identity, and read the history of its groups.
// To let the key open waiting letters too, a client that has a Store must set Config.SharedIdentity.
//
// It fails for an identity with a separate X25519 key; use [FormatIdentity] for that.
func FormatRecoveryKey(id *Identity) (string, error) {
	if id.separate != nil {
		return "", errors.New("a recovery key has no room for a separate X25519 key; keep a copy of the identity file instead")
	}
	seed, text := id.key().Seed(), recoveryPrefix
	for group := range slices.Chunk(slices.Concat(seed, recoveryChecksum(seed)), 4) {
		text += "-" + hex.EncodeToString(group)
	}
	return text, nil
}

// ParseRecoveryKey returns the identity in a recovery key, which may be part of a note, a message or JSON. Case, white
// space, punctuation and the prefix do not matter, and O, I and l are read as digits. The checksum must match, and a text
// with two different keys is refused. The error is [ErrMalformed] or [ErrWeakKey], and quotes nothing of the text.
func ParseRecoveryKey(text string) (*Identity, error) {
	seed, err := findRecoverySeed(text)
	if err != nil {
		return nil, err
	}
	id, err := IdentityFromSeed(seed)
	if err != nil {
		return nil, fmt.Errorf("the recovery key holds no usable identity: %w", err)
	}
	return id, nil
}

func recoveryChecksum(seed []byte) []byte {
	sum := sha256.Sum256(slices.Concat([]byte(label.RecoveryKey), seed))
	return sum[:4]
}

// A recoveryError is an ErrMalformed whose text is meant for the user.
type recoveryError string

func (e recoveryError) Error() string { return string(e) }
func (e recoveryError) Unwrap() error { return ErrMalformed }
