package client

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// newStore returns the identity's part of Config.Store, or a store in memory if there is none.
func newStore(cfg *Config) *store.Store {
	s := &store.Store{State: cfg.Store, Identity: cfg.Identity, Failed: func(bucket string, err error) {
		cfg.Logger.Error("client: store", "bucket", bucket, "err", err)
		cfg.Trace.StoreFailed(err)
	}}
	if cfg.Store == nil {
		memory := inbox.NewMemoryState(nil)
		s.State = memory
		s.Memory = memory
	}
	return s
}

// openKeys loads the Client's own cards and those of its contacts. Without Config.Store, its own
// are derived from the identity.
func openKeys(ctx context.Context, cfg *Config, m mode.Mode, s *store.Store, directory e2ee.Directory) (
	_ *e2ee.Keyring, _ *e2ee.Sealer, err error,
) {
	var cards *store.Cards
	if cfg.Store != nil {
		if cards, err = s.Cards(); err != nil {
			return nil, nil, err
		}
	}
	issuing := e2ee.Random
	switch {
	case m.Shared:
		issuing = e2ee.Derived
	case !m.ReadsLetters():
		issuing = e2ee.RandomOnDemand
	}
	keys, err := e2ee.NewKeyring(ctx, cfg.Identity, cards, issuing, cfg.Logger, cfg.Now)
	if err != nil {
		return nil, nil, err
	}
	contacts, err := s.Contacts()
	if err != nil {
		return nil, nil, err
	}
	outdated := func(who crypto.PublicKey, why error) { cfg.Trace.Card(who, &CardError{who, why}) }
	return keys, &e2ee.Sealer{
		Identity: cfg.Identity, ManualKey: cfg.Contacts, Sealed: cfg.Trace.Sealed,
		LetterKeys: crypto.NewLetterKeys(cfg.Identity, cfg.Now),
		Contacts:   e2ee.NewContacts(contacts, directory, cfg.Now, outdated),
	}, nil
}
