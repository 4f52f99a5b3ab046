package client

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
)

// Pairing returns the Client's public key and the serial of its current card. A contact who
// passes them to [Client.Pair] cannot be downgraded to suite 2. The caller fills in the fields
// that describe the relay, and calls [Client.PublishCard] before handing the result out.
func (c *Client) Pairing() crypto.Pairing {
	p := crypto.Pairing{Key: c.cfg.Identity.Public()}
	if card, _ := c.keys.Current(); card != nil {
		p.Card = card.Serial()
	}
	return p
}

// PublishCard returns once the relay holds a card whose keys this Client has, waiting for a
// connection if necessary. That can change the result of [Client.Pairing]. If it reads
// letters, the Client also publishes its card in the background, but until that has happened, a
// contact who relies on Pairing gets a [*CardError]. With Config.SharedIdentity, success also means
// that the identity's other devices can get the keys of the valid cards in the Store. After [ErrTemporary], call it again.
func (c *Client) PublishCard(ctx context.Context) error {
	if err := c.keys.Issue(ctx); err != nil {
		return fmt.Errorf("client: cannot issue a card: %w", err)
	}
	return c.cards.Publish(ctx)
}

// Pair records that p.Key has a card with a serial of at least p.Card. From then on, sealing a
// message to that contact fails without such a card, even at first contact. A zero serial has
// no effect. Pair ignores the relay named in p; use that for Config.Dial and Config.Relay.
func (c *Client) Pair(ctx context.Context, p crypto.Pairing) error {
	if err := p.Key.Check(); err != nil {
		return fmt.Errorf("client: contact: %w", err)
	}
	return c.sender.sealer.Contacts.Require(ctx, p.Key, p.Card)
}

// Forget discards what is known about a contact's cards, so that the next message is sealed as
// at first contact, possibly with suite 2. Call it after a [*CardError] that has a harmless
// explanation, for example if the contact has lost its card keys or switched to a program
// without cards.
func (c *Client) Forget(ctx context.Context, contact crypto.PublicKey) error {
	return c.sender.sealer.Contacts.Forget(ctx, contact)
}

// IsLegacy reports whether a contact is known to use only handshake v1, as users of MERK-BREP do. Sealed messages to such
// a contact fail with [ErrLegacyRecipient]; give its X25519 key in Config.Contacts, or send with [Signed]. The answer
// comes from the relays and cannot be verified, so ask the user before you send without encryption because of it.
func (c *Client) IsLegacy(ctx context.Context, contact crypto.PublicKey) (bool, error) {
	return c.directory.IsLegacy(ctx, contact)
}

// IsUnknown reports whether the relay, and those linked with it, have neither a card of a contact nor a record of it as a
// user of handshake v1. The key may then be mistyped, or its owner uses another relay, has not connected yet, or has been
// forgotten. The answer comes from the relays and cannot be verified. It is always false at a relay with only handshake v1.
func (c *Client) IsUnknown(ctx context.Context, contact crypto.PublicKey) (bool, error) {
	return c.directory.IsUnknown(ctx, contact)
}
