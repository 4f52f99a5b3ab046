package e2ee

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// FormerRecord is the name of the record in which the devices of a shared identity keep the keys of the cards that were
// published before the identity became shared (spec records.md, "Former cards").
const FormerRecord = "cards"

const (
	formerVersion = "1"

	// maxShared is how many cards one device puts into the record. A device has more valid cards only if it has competed with
	// another device for the card at the relay.
	maxShared = 16
)

var errFormerRecord = errors.New("client: the record of former cards is damaged or from a newer version; upgrade the client")

// A formerKey is a row of the record. A card has one row for its KeyID, and one for its LetterKeyID.
type formerKey struct {
	id       crypto.KeyID
	secret   [64]byte
	removeAt int64 // in milliseconds since 1970
}

func encodeFormer(keys []formerKey) ([]byte, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	rows := []any{json.Number(formerVersion)}
	for _, k := range keys {
		rows = append(rows, []any{hex.EncodeToString(k.id[:]), hex.EncodeToString(k.secret[:]), k.removeAt})
	}
	return json.Marshal(rows)
}

// decodeFormer returns only errFormerRecord, since the errors of the decoders quote their input.
func decodeFormer(record []byte) ([]formerKey, error) {
	if len(record) == 0 {
		return nil, nil
	}
	var rows []json.RawMessage
	if json.Unmarshal(record, &rows) != nil || len(rows) == 0 || string(rows[0]) != formerVersion {
		return nil, errFormerRecord
	}
	var keys []formerKey
	for _, row := range rows[1:] {
		var k formerKey
		var id, secret string
		columns := []any{&id, &secret, &k.removeAt}
		if json.Unmarshal(row, &columns) != nil || len(columns) != 3 ||
			!fields.DecodeHex(k.id[:], id) || !fields.DecodeHex(k.secret[:], secret) {
			return nil, errFormerRecord
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// ShareFormer returns the record with the keys of the stored cards to which contacts may still seal.
func (r *Keyring) ShareFormer(record []byte) ([]byte, error) {
	r.mu.Lock()
	cards := r.random[max(0, len(r.random)-maxShared):]
	r.mu.Unlock()

	keys, err := decodeFormer(record)
	if err != nil {
		return nil, err
	}
	known := len(keys)
	for _, own := range cards {
		if r.now().After(own.card.NotAfter()) {
			continue
		}
		for _, id := range []crypto.KeyID{own.card.KeyID(), own.card.LetterKeyID()} {
			if !slices.ContainsFunc(keys, func(k formerKey) bool { return k.id == id }) {
				keys = append(keys, formerKey{id, own.keys.Secret(), own.card.NotAfter().Add(KeyRetention).UnixMilli()})
			}
		}
	}
	if len(keys) == known {
		return record, nil
	}
	return encodeFormer(keys)
}

// PruneFormer returns the record without the keys that are due for removal and have opened no waiting letter lately.
// The letters that have waited at the relay must have arrived.
func (r *Keyring) PruneFormer(record []byte) ([]byte, error) {
	if !r.isPublished() { // the clock may be wrong; see maintain
		return record, nil
	}
	keys, err := decodeFormer(record)
	if err != nil {
		return nil, err
	}
	known := len(keys)
	now := r.now()
	keys = slices.DeleteFunc(keys, func(k formerKey) bool { return k.removeAt <= now.UnixMilli() && !r.isNeeded(k.id, now) })
	if len(keys) == known {
		return record, nil
	}
	return encodeFormer(keys)
}

// AddFormer lets the Keyring open what is sealed to the keys in the record.
func (r *Keyring) AddFormer(record []byte) error {
	keys, err := decodeFormer(record)
	r.update(func() {
		for _, k := range keys {
			if r.former[k.id] != nil {
				continue
			}
			for _, suite := range []crypto.Suite{crypto.SuiteX25519, crypto.SuiteXWing} {
				key, keyErr := r.openKeyOf(k.secret, suite, k.id)
				if keyErr != nil {
					err = errFormerRecord
					continue
				}
				r.former[k.id] = append(r.former[k.id], key)
			}
		}
	})
	return err
}

// HasFormer reports whether AddFormer has added a key.
func (r *Keyring) HasFormer(id crypto.KeyID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.former[id] != nil
}
