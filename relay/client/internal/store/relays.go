package store

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/input"
)

// RelaysBucket has a record for each relay whose key was trusted on first use. A record's key is the relay's address
// in canonical form, and its value is 01 ‖ the public key 32.
const RelaysBucket = "client/relays/"

const relayVersion = 1

// Relays holds the keys of relays. It is not safe for concurrent use.
type Relays struct {
	bucket   *bucket
	recorded map[string]bool // the keys of all records, including those that cannot be decoded
}

// OpenRelays calls the function use with each relay's key. It reports the records that it cannot decode, and the
// errors that use returns.
func (s *Store) OpenRelays(ctx context.Context, use func(address string, key crypto.PublicKey) error) (*Relays, error) {
	r := &Relays{bucket: s.bucket(RelaysBucket), recorded: make(map[string]bool)}
	err := r.bucket.load(ctx, func(item inbox.Item) error {
		r.recorded[item.Key] = true
		if len(item.Value) != 1+len(crypto.PublicKey{}) || item.Value[0] != relayVersion {
			return ErrRecord
		}
		return use(item.Key, crypto.PublicKey(item.Value[1:]))
	})
	return r, err
}

// Has reports whether a relay has a record, even one that cannot be decoded.
func (r *Relays) Has(address string) bool { return r.recorded[input.CanonicalURL(address)] }

// Add writes a relay's key, unless the relay already has a record. After an error, which is reported, the next call tries again.
func (r *Relays) Add(address string, key crypto.PublicKey) {
	name := input.CanonicalURL(address)
	if !r.recorded[name] {
		r.recorded[name] = r.bucket.tryPut(name, append([]byte{relayVersion}, key[:]...))
	}
}

// ForgetRelay deletes a relay's record.
func (s *Store) ForgetRelay(ctx context.Context, address string) error {
	return wrap(s.State.Delete(ctx, s.bucket(RelaysBucket).name, input.CanonicalURL(address)))
}
