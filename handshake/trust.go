package handshake

import (
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
)

// A TrustStore remembers which key a relay proved to have when it was first reached at an address
// (trust on first use). Only v2 proves a key, so a remembered key also means that v1 must never be
// used with that relay. Addresses are not empty and hold no white space or control characters. All
// methods may be called concurrently.
//
// The stores of this package treat all spellings of one URL, such as ws://host and
// WS://Host:80/, as one address. Other addresses are compared as they are.
type TrustStore interface {
	// Lookup returns the key remembered for address; ok is false if there is
	// none.
	Lookup(address string) (key crypto.PublicKey, ok bool, err error)

	// Remember records the key of address. If a different key is already recorded, that key stays, and the
	// error is a *KeyMismatchError.
	Remember(address string, key crypto.PublicKey) error
}

// Expect returns the key to expect of the relay at address. That is pin, if it is not nil, and
// otherwise the key that store remembers. It returns nil if there is neither; store may be nil. After
// a v2 handshake, the caller should call store.Remember with the relay's key.
func Expect(pin *crypto.PublicKey, store TrustStore, address string) (*crypto.PublicKey, error) {
	if pin != nil || store == nil {
		return pin, nil
	}
	// A store from another package may compare addresses literally, so try the usual spellings.
	spellings := []string{address}
	if canonical := input.CanonicalURL(address); strings.Contains(canonical, "://") {
		spellings = slices.Compact(append(spellings, canonical, canonical+"/"))
	}
	for _, spelling := range spellings {
		switch key, ok, err := store.Lookup(spelling); {
		case err != nil:
			return nil, err
		case ok:
			return &key, nil
		}
	}
	return nil, nil
}

// A MemoryTrust is a TrustStore that forgets when the process ends. The zero
// value is empty and ready to use.
type MemoryTrust struct {
	mu   sync.Mutex
	keys map[string]crypto.PublicKey
}

// Lookup implements TrustStore. It never fails.
func (m *MemoryTrust) Lookup(address string) (crypto.PublicKey, bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key, ok := m.keys[input.CanonicalURL(address)]
	return key, ok, nil
}

// Remember implements TrustStore.
func (m *MemoryTrust) Remember(address string, key crypto.PublicKey) error {
	if err := checkAddress(address); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if old, ok := m.keys[input.CanonicalURL(address)]; ok {
		return sameKey(old, key)
	}
	if m.keys == nil {
		m.keys = make(map[string]crypto.PublicKey)
	}
	m.keys[input.CanonicalURL(address)] = key
	return nil
}

func sameKey(old, key crypto.PublicKey) error {
	if old != key {
		return &KeyMismatchError{Want: old, Got: key}
	}
	return nil
}
