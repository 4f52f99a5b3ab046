package main

import (
	"context"
	"crypto/subtle"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// access is the service's own login. It refuses with a *relay.Refusal, which is final. Any other error tells
// the client to try again.
type access struct {
	db      *database
	backend crypto.PublicKey
}

// Authenticate admits the backend, and enrolled devices that have their token. The relay has already checked the key.
func (a access) Authenticate(_ context.Context, c relay.Credentials) (relay.Permit, error) {
	key := keyOf(c.Address)
	// Another relay can pass on a weak login, so that needs a token.
	if !c.Weak && key == a.backend {
		return relay.Permit{}, nil
	}
	token, err := a.db.tokenOf(key)
	if err != nil {
		return relay.Permit{}, err
	}
	if token == "" || subtle.ConstantTimeCompare([]byte(token), []byte(c.Token)) != 1 {
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "unknown device or wrong token"}
	}
	// A stolen device cannot write to the others.
	onlyBackend := &relay.RecipientPermissions{Keys: [][32]byte{a.backend}}
	return relay.Permit{Recipients: onlyBackend}, nil
}

// keyOf returns the key that an address stands for, or the zero key if it belongs to another dialect.
func keyOf(a relay.Address) crypto.PublicKey {
	var key crypto.PublicKey
	if a.Realm == relay.RealmBrep {
		copy(key[:], a.Name)
	}
	return key
}
