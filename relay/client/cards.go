package client

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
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
// connection if necessary. That can change the result of [Client.Pairing]. Unless it is
// secondary, the Client also publishes its card in the background, but until that has happened, a
// contact who relies on Pairing gets a [*CardError].
func (c *Client) PublishCard(ctx context.Context) error {
	const attempts = 3 // another session may be publishing too
	for range attempts {
		card, _ := c.keys.Current()
		if card == nil {
			return nil // Pairing promises none
		}
		switch err := c.putCard(ctx, card); {
		case err == nil:
			c.keys.Published(card)
			return nil
		case isRefused(err, frame.CodeExpired):
			return c.skew.explain(err)
		case !isRefused(err, frame.CodeDenied):
			return err
		}
		encoded, err := cardDirectory{c}.GetCard(ctx, card.Identity())
		if err != nil {
			return err
		}
		theirs, err := crypto.ParseCard(encoded)
		if err != nil || theirs.Identity() != card.Identity() {
			return e2ee.ErrSuperseded
		}
		if err := c.keys.Supersede(ctx, theirs); err != nil {
			return err
		}
	}
	return e2ee.ErrSuperseded
}

// offerCard publishes a card for a secondary session if the relay has none. It is the derived
// card, which the primary session can open wherever it runs.
func (c *Client) offerCard(ctx context.Context) {
	card := c.keys.CurrentDerived()
	_, err := cardDirectory{c}.GetCard(ctx, c.cfg.Identity.Public())
	if card != nil && errors.Is(err, e2ee.ErrNoCard) {
		_ = c.putCard(ctx, card) // without it, contacts use suite 2
	}
}

// Pair records that p.Key has a card with a serial of at least p.Card. From then on, sealing a
// message to that contact fails without such a card, even at first contact. A zero serial has
// no effect. Pair ignores the relay named in p; use that for Config.Dial and Config.Relay.
func (c *Client) Pair(ctx context.Context, p crypto.Pairing) error {
	if err := p.Key.Check(); err != nil {
		return fmt.Errorf("client: contact: %w", err)
	}
	return c.sealer.Contacts.Require(ctx, p.Key, p.Card)
}

// Forget discards what is known about a contact's cards, so that the next message is sealed as
// at first contact, possibly with suite 2. Call it after a [*CardError] that has a harmless
// explanation, for example if the contact has lost its card keys or switched to a program
// without cards.
func (c *Client) Forget(ctx context.Context, contact crypto.PublicKey) error {
	return c.sealer.Contacts.Forget(ctx, contact)
}

// IsLegacy reports whether a contact is known to use only handshake v1, as users of MERK-BREP do.
// Sealed messages to such a contact are stored but never delivered; give its X25519 key in
// Config.Contacts, or send with [Signed]. The answer is the unverified word of the relays, so do
// not drop encryption on it without asking the user. Older relays always answer false.
func (c *Client) IsLegacy(ctx context.Context, contact crypto.PublicKey) (bool, error) {
	r, err := c.request(ctx, withText(`{"t":"get_card","legacy":true,"key":`, contact.String()))
	switch {
	case errors.Is(err, ErrLegacySession), isRefused(err, frame.CodeNotFound), isRefused(err, frame.CodeUnknownVerb):
		return false, nil
	case err != nil:
		return false, err
	}
	var answer struct{ Legacy bool }
	return json.Unmarshal(r.Payload, &answer) == nil && answer.Legacy, nil
}

// isOnline reports whether the Client is logged in.
func (c *Client) isOnline() bool {
	c.ask.mu.Lock()
	defer c.ask.mu.Unlock()
	return c.ask.up
}

// awaitFirstLogin gives a Client that was started offline the time to log in, so that its first
// messages are sealed to their recipients' current cards.
func (c *Client) awaitFirstLogin(ctx context.Context) {
	select {
	case <-c.tried:
	case <-ctx.Done():
	case <-c.life.Done():
	}
}

// putCard has the relay keep our card.
func (c *Client) putCard(ctx context.Context, card *crypto.Card) error {
	_, err := c.request(ctx, withText(`{"t":"put_card","stored_files":true,"card":`, base64.StdEncoding.EncodeToString(card.Bytes())))
	return err
}

// withText returns an object that ends with a string.
func withText(begin, text string) []byte {
	return append(frame.AppendText([]byte(begin), text), '}')
}

func isRefused(err error, code frame.Code) bool {
	var r *RefusedError
	return errors.As(err, &r) && r.Code == code
}

// republishDelay is the time between attempts to publish a card that the relay has refused.
const republishDelay = 10 * time.Minute

// keepCard publishes our card, and each renewal of it, until the connection ends.
func (c *Client) keepCard(ctx context.Context) {
	for {
		_, renewed := c.keys.Current()
		err := c.PublishCard(ctx)
		if ctx.Err() != nil {
			return
		}
		again := time.NewTimer(republishDelay)
		if err == nil || isRefused(err, frame.CodeUnknownVerb) {
			again.Stop()
		} else {
			c.cfg.Logger.Warn("client: the relay did not accept our card; contacts may use an older one or none", "err", err)
		}
		select {
		case <-again.C:
		case <-renewed:
		case <-ctx.Done():
		}
		again.Stop()
	}
}
