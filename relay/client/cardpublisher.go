package client

import (
	"context"
	"encoding/base64"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// A cardPublisher keeps the Client's current card at the relay. It is safe for concurrent use.
type cardPublisher struct {
	cfg       *Config
	keys      *e2ee.Keyring
	requests  *request.Table
	directory *cardDirectory
	skew      *skew
}

// publish implements Client.PublishCard.
func (p *cardPublisher) publish(ctx context.Context) error {
	const attempts = 3 // another session may be publishing too
	for range attempts {
		card, _ := p.keys.Current()
		if card == nil {
			return nil // Pairing promises none
		}
		switch err := p.put(ctx, card); {
		case err == nil:
			p.keys.Published(card)
			return nil
		case isRefused(err, frame.CodeExpired):
			return p.skew.explain(err)
		case !isRefused(err, frame.CodeDenied):
			return err
		}
		encoded, err := p.directory.GetCard(ctx, card.Identity())
		if err != nil {
			return err
		}
		theirs, err := crypto.ParseCard(encoded)
		if err != nil || theirs.Identity() != card.Identity() {
			return e2ee.ErrSuperseded
		}
		if err := p.keys.Supersede(ctx, theirs); err != nil {
			return err
		}
	}
	return e2ee.ErrSuperseded
}

// offer publishes a card for a secondary session if the relay has none. It is the derived
// card, which the primary session can open wherever it runs.
func (p *cardPublisher) offer(ctx context.Context) {
	card := p.keys.CurrentDerived()
	_, err := p.directory.GetCard(ctx, p.cfg.Identity.Public())
	if card != nil && errors.Is(err, e2ee.ErrNoCard) {
		_ = p.put(ctx, card) // without it, contacts use suite 2
	}
}

// republishDelay is the time between attempts to publish a card that the relay has refused.
const republishDelay = 10 * time.Minute

// keepPublished publishes our card, and each renewal of it, until the connection ends.
func (p *cardPublisher) keepPublished(ctx context.Context) {
	for {
		_, renewed := p.keys.Current()
		err := p.publish(ctx)
		if ctx.Err() != nil {
			return
		}
		again := time.NewTimer(republishDelay)
		if err == nil || isRefused(err, frame.CodeUnknownVerb) {
			again.Stop()
		} else {
			p.cfg.Logger.Warn("client: the relay did not accept our card; contacts may use an older one or none", "err", err)
		}
		select {
		case <-again.C:
		case <-renewed:
		case <-ctx.Done():
		}
		again.Stop()
	}
}

// put stores a card at the relay.
func (p *cardPublisher) put(ctx context.Context, card *crypto.Card) error {
	_, err := p.requests.Do(ctx, withText(`{"t":"put_card","stored_files":true,"card":`, base64.StdEncoding.EncodeToString(card.Bytes())))
	return err
}

// withText completes a JSON object whose last value is a string.
func withText(begin, text string) []byte {
	return append(frame.AppendText([]byte(begin), text), '}')
}
