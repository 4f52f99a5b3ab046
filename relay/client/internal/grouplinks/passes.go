package grouplinks

import (
	"context"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// A passKeeper keeps the passes at a private relay in step with the identity's links (spec guests.md, "The maker").
// It is safe for concurrent use.
type passKeeper struct {
	cfg  *Config
	book *book

	turn groupdriver.Lock
	link *exchange.Conn    // the connection that told is about
	told map[string]string // the states of the passes, by ID
}

func admitsGuests(link *exchange.Conn) bool {
	return link != nil && slices.Contains(link.Features, passwire.GuestsFeature)
}

// sync tells the relay what has changed. Without a connection it does nothing, since each login tells everything.
func (k *passKeeper) sync(ctx context.Context) error {
	link := k.cfg.Connections.Current()
	if !admitsGuests(link) {
		return nil
	}
	unlock, err := k.turn.Acquire(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if k.link != link {
		k.link, k.told = link, make(map[string]string)
	}
	changed, err := k.changed(ctx, link.Relay)
	if err != nil {
		return err
	}
	for passes := range slices.Chunk(changed, passwire.MaxPasses) {
		_, err = k.cfg.Requests.Do(ctx, passwire.Request{Verb: passwire.PutVerb, Passes: passes}.Encode())
		if err != nil {
			return fmt.Errorf("client: cannot update the passes of the invitation links at the relay: %w", err)
		}
		for _, p := range passes {
			k.told[p.ID] = p.State
		}
	}
	return nil
}

// changed returns the passes whose state the relay has not been told. The caller holds turn.
func (k *passKeeper) changed(ctx context.Context, relay crypto.PublicKey) (passes []passwire.Pass, _ error) {
	offers, err := k.book.allOffers(ctx)
	for _, o := range offers {
		p := passwire.Pass{ID: o.PassID(), Expires: int64(o.Expires), State: o.PassState(k.cfg.Driver.Table.Get(NameOf(&o.Link)).State)}
		if o.RelayKey == relay && p.State != k.told[p.ID] {
			passes = append(passes, p)
		}
	}
	return passes, err
}

// addGuest tells the relay that a link admits a key. That does nothing unless the key has logged in with a pass.
func (k *passKeeper) addGuest(ctx context.Context, o *invite.Offer, key crypto.PublicKey) error {
	link, err := k.cfg.Connections.Await(ctx)
	if err != nil || !admitsGuests(link) {
		return err
	}
	_, err = k.cfg.Requests.Do(ctx, passwire.Request{Verb: passwire.AddGuestVerb, Pass: o.PassID(), Key: key.String()}.Encode())
	if err != nil {
		return fmt.Errorf("client: the relay does not admit the newcomer: %w", err)
	}
	return nil
}

// follow calls sync whenever a group changes, until the connection ends.
func (k *passKeeper) follow(link *exchange.Conn) {
	for admitsGuests(link) {
		_, groupChanged := k.cfg.Driver.Table.Names()
		k.cfg.Driver.Persist(link.Context, k.sync)
		select {
		case <-groupChanged:
		case <-link.Context.Done():
			return
		}
	}
}
