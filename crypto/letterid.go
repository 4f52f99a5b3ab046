package crypto

import (
	"crypto/hmac"
	"crypto/sha256"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// LetterID returns the id, before its markers are set, of the identity's letter to a recipient with an idempotency
// key (docs/spec/native.md, "Idempotency keys"). It reveals nothing of the key.
func (id *Identity) LetterID(to PublicKey, key string) [16]byte {
	mac := hmac.New(sha256.New, derive(id.key().Seed(), label.LetterID, nil, 32))
	mac.Write(to[:])
	mac.Write([]byte(key))
	return [16]byte(mac.Sum(nil))
}
