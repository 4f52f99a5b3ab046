package crypto

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A recovery key is this prefix, followed by the seed and its checksum in nine groups of eight hexadecimal digits.
const recoveryPrefix = "sotto-recovery-v1"

// FormatRecoveryKey returns an identity as one line of text, for people to save and to type. It is the same text as that
// of the SDK's formatRecoveryKey. Whoever has it can be that identity, and read the history of its groups.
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

// ParseRecoveryKey returns the identity in a recovery key. Case, white space, hyphens and surrounding quotes do not
// matter. The error is [ErrMalformed] or [ErrWeakKey], and quotes nothing of the text.
func ParseRecoveryKey(text string) (*Identity, error) {
	compact := strings.Map(func(r rune) rune {
		if input.IsSpace(r) || unicode.In(r, unicode.Dash, unicode.Cf) {
			return -1
		}
		return unicode.ToLower(r)
	}, text)
	rest, ok := strings.CutPrefix(input.Token(compact), "sottorecoveryv")
	switch {
	case !ok || rest == "" || rest[0] < '1' || rest[0] > '9':
		return nil, recoveryError("that is not a recovery key, which begins with " + recoveryPrefix)
	case rest[0] != '1':
		return nil, recoveryError("the recovery key is of a newer format, or mistyped; check its beginning, or upgrade this program")
	}
	const seedSize, checksumSize = 32, 4
	b, err := hex.DecodeString(rest[1:])
	isComplete := err == nil && len(b) == seedSize+checksumSize
	if !isComplete || subtle.ConstantTimeCompare(b[seedSize:], recoveryChecksum(b[:seedSize])) != 1 {
		return nil, recoveryError("the recovery key is incomplete or mistyped; copy all of it again, and nothing else")
	}
	id, err := IdentityFromSeed(b[:seedSize])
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
