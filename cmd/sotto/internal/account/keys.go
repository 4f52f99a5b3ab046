package account

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/pasted"
)

// ParseKey reads an address, or the key of a relay.
func ParseKey(s string) (crypto.PublicKey, error) {
	key, err := input.Key(s)
	if err != nil {
		return key, fmt.Errorf("invalid key: %w", err)
	}
	if crypto.PublicKey(key).Check() != nil {
		return key, errors.New("not a valid Ed25519 key; check for a typo, and that it is not an X25519 key")
	}
	return key, nil
}

// ParseContact reads an address, a pairing string or a pairing link. The Pairing is nil for an address.
func ParseContact(s string) (crypto.PublicKey, *crypto.Pairing, error) {
	text, ok := input.Pairing(s)
	if !ok {
		key, err := ParseKey(s)
		if err != nil {
			err = cmp.Or(pasted.Misplaced(s), err)
		}
		return key, nil, err
	}
	if text == "" && strings.Count(input.Unwrap(s), "tls=") > 1 {
		return crypto.PublicKey{}, nil, pasted.ErrSeveral
	}
	pairing, err := crypto.ParsePairing(text)
	if err != nil {
		return crypto.PublicKey{}, nil, errors.New("invalid pairing string or link; copy all of it, up to tls=0 or tls=1, and put it in quotes so that the shell does not cut it at &")
	}
	return pairing.Key, &pairing, nil
}
