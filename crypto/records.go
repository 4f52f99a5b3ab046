package crypto

import "github.com/sotto-relay/sotto/internal/wire/label"

// RecordID returns the id under which a relay keeps the identity's record with a name (docs/spec/records.md).
// It reveals nothing of the name.
func (id *Identity) RecordID(name string) [16]byte {
	return [16]byte(derive(id.key().Seed(), label.RecordID, []byte(name), 16))
}

// RecordVault returns the vault for the identity's records. Its key differs from that of [Identity.Vault].
func (id *Identity) RecordVault() (*Vault, error) {
	aead, err := newAEAD(derive(id.key().Seed(), label.RecordKey, nil, 32))
	if err != nil {
		return nil, err
	}
	return &Vault{hide(aead)}, nil
}
