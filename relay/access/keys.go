package access

import (
	"context"
	"fmt"

	"filippo.io/edwards25519/field"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/policy"
)

// A keyList admits the holders of the keys in a file.
type keyList struct{ file *policy.KeyFile }

func openKeyList(path string) (*keyList, error) {
	file, err := policy.OpenKeyFile(path)
	return &keyList{file}, keyFileError(err)
}

func (l *keyList) reload() error {
	_, err := l.file.Reload()
	return keyFileError(err)
}

// keyFileError says which file an error of package policy is about.
func keyFileError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot read the allowed keys: %w", err)
}

func (l *keyList) admits(ctx context.Context, c *relay.Credentials) bool {
	has := func(key crypto.PublicKey) bool {
		known, _ := l.file.Known(ctx, key) // never fails
		return known
	}
	if realm := c.Address.Realm; realm == relay.RealmBrep || realm == relay.RealmMailbox {
		key, ok := c.Address.Key()
		return ok && has(key)
	}
	if c.X25519Key == [32]byte{} {
		return false
	}
	key, negated := ed25519Forms(c.X25519Key)
	return has(key) || has(negated)
}

// ed25519Forms returns the two Ed25519 keys whose X25519 form is key, by y = (u-1)/(u+1) (RFC 7748,
// section 4.1). They differ in their sign, and whoever has the private key of one has that of the other.
func ed25519Forms(key [32]byte) (positive, negative crypto.PublicKey) {
	var u, one, y, denominator field.Element
	_, _ = u.SetBytes(key[:]) // the length is right
	one.One()
	y.Multiply(y.Subtract(&u, &one), denominator.Invert(denominator.Add(&u, &one)))
	positive = crypto.PublicKey(y.Bytes())
	negative = positive
	negative[31] |= 0x80
	return positive, negative
}
