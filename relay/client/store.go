package client

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// newStore returns the identity's part of state, which reports its failures to the Config.
func newStore(cfg *Config, state inbox.State) *store.Store {
	return &store.Store{State: state, Identity: cfg.Identity, Failed: func(bucket string, err error) {
		cfg.Logger.Error("client: store", "bucket", bucket, "err", err)
		cfg.Trace.StoreFailed(err)
	}}
}

// openStore restores the pending messages, consumed letters and received files in Config.Store.
func (c *Client) openStore(ctx context.Context) error {
	if c.cfg.Store == nil {
		return nil
	}
	s := newStore(&c.cfg, c.cfg.Store)
	journal, entries, err := s.OpenJournal(ctx)
	if err != nil {
		return err
	}
	c.out.restore(journal, entries)
	if c.in.seen, err = s.OpenSeen(ctx, c.cfg.Remembered); err != nil {
		return err
	}
	return c.files.Restore(ctx, s)
}

// openKeys sets up the Client's own cards, its contacts and its groups. Without Config.Store,
// the cards are derived from the identity, and the rest is kept in memory.
func (c *Client) openKeys(ctx context.Context) (err error) {
	cfg := &c.cfg
	s := newStore(cfg, cfg.Store)
	var cards *store.Cards
	if cfg.Store == nil {
		s.State = inbox.NewMemoryState(nil)
	} else if cards, err = s.Cards(); err != nil {
		return err
	}
	if c.keys, err = e2ee.NewKeyring(ctx, cfg.Identity, cards, cfg.Logger, cfg.Now); err != nil {
		return err
	}
	contacts, err := s.Contacts()
	if err != nil {
		return err
	}
	withheld := func(who crypto.PublicKey) { cfg.Trace.Card(who, &CardError{who, ErrCardWithheld}) }
	c.sealer = &e2ee.Sealer{
		Identity: cfg.Identity, ManualKey: cfg.Contacts,
		Contacts: e2ee.NewContacts(contacts, cardDirectory{c}, cfg.Now, withheld),
	}
	groups, err := s.Groups()
	if err != nil {
		return err
	}
	c.groups, err = openGroups(ctx, groups, c.stand.rename)
	return err
}
