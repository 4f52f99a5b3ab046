package store

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
)

// An encryptedBucket encrypts its values with a key derived from the identity, and binds each
// to its bucket and key. The keys are not encrypted.
type encryptedBucket struct {
	plain *bucket
	vault *crypto.Vault
}

func (s *Store) encryptedBucket(prefix string) (*encryptedBucket, error) {
	vault, err := s.Identity.Vault()
	if err != nil {
		return nil, err
	}
	return &encryptedBucket{s.bucket(prefix), vault}, nil
}

// Report passes an error of background work on this bucket to Store.Failed.
func (b *encryptedBucket) Report(err error) { b.plain.report(err) }

func (b *encryptedBucket) location(key string) string { return b.plain.name + "\x00" + key }

// get returns a value, or nil if there is none. It fails with crypto.ErrOpen if the value cannot
// be decrypted.
func (b *encryptedBucket) get(ctx context.Context, key string) ([]byte, error) {
	sealed, ok, err := b.plain.state.Get(ctx, b.plain.name, key)
	if err != nil || !ok {
		return nil, wrap(err)
	}
	return b.vault.Open(b.location(key), sealed)
}

func (b *encryptedBucket) put(ctx context.Context, key string, value []byte) error {
	return wrap(b.plain.state.Put(ctx, b.plain.name, key, b.vault.Seal(b.location(key), value)))
}

func (b *encryptedBucket) delete(ctx context.Context, key string) error {
	return wrap(b.plain.state.Delete(ctx, b.plain.name, key))
}

// load is like bucket.load. The value is nil if it cannot be decrypted.
func (b *encryptedBucket) load(ctx context.Context, decode func(key string, value []byte) error) error {
	return b.plain.load(ctx, func(item inbox.Item) error {
		value, err := b.vault.Open(b.location(item.Key), item.Value)
		if err != nil {
			value = nil
		}
		return decode(item.Key, value)
	})
}
