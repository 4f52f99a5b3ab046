package connection

import (
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// openTrust sets cfg.Trust if it is nil, to a trust store in memory that starts with the keys in the Store. It
// returns the part of the Store that receives further keys, or nil if keys are not to be stored.
func openTrust(ctx context.Context, cfg *Config) (*store.Relays, error) {
	if cfg.Trust != nil {
		return nil, nil
	}
	cfg.Trust = new(handshake.MemoryTrust)
	if cfg.Store == nil {
		return nil, nil
	}
	return cfg.Store.OpenRelays(ctx, cfg.Trust.Remember)
}

// expectedKey returns the key that a relay must have, or nil at first contact.
func (c *connector) expectedKey(to *destination) (*crypto.PublicKey, error) {
	key, err := handshake.Expect(to.Key, c.cfg.Trust, to.Address)
	if key == nil && err == nil && c.hasStoredKey(to) {
		// A damaged record must not turn this login into a first contact.
		return nil, fmt.Errorf("%w; set Config.Relay to the key, or call client.ForgetRelay", store.ErrRecord)
	}
	return key, err
}

// hasStoredKey reports whether a record in the Store decides which key a relay must have.
func (c *connector) hasStoredKey(to *destination) bool {
	return c.stored != nil && to.Key == nil && c.stored.Has(to.Address)
}

// explainOtherKey adds the remedy to a login error, if the relay has not proved the key that the Store has for it.
func (c *connector) explainOtherKey(to *destination, err error) error {
	isOther := errors.As(err, new(*handshake.KeyMismatchError)) || errors.Is(err, handshake.ErrLegacyRelay)
	if !isOther || !c.hasStoredKey(to) {
		return err
	}
	return fmt.Errorf("%w; if the relay's operator confirms the change, call client.ForgetRelay", err)
}

// storeKey writes the key that a relay has just proved to the Store, for later Clients. It skips relays that are not
// durable, because they often have a new key after each restart. It also skips discovered relays, because anybody in
// an open mesh could fill the Store with them.
func (c *connector) storeKey(to *destination, r handshake.Relay) {
	isLasting := r.Features&handshake.FeatureDurable != 0 && !to.discovered && !to.unnamed
	if c.stored != nil && to.Key == nil && isLasting {
		c.stored.Add(to.Address, r.Key)
	}
}
