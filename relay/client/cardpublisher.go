package client

import (
	"context"
	"encoding/base64"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// A cardPublisher keeps the Client's current card at the relay. It is safe for concurrent use.
type cardPublisher struct {
	cfg       *Config
	keys      *e2ee.Keyring
	former    *formerCards
	requests  *request.Table
	directory *cardDirectory
	skew      *skew

	tried     <-chan struct{} // closed when the first attempt to publish has ended, or none can be made
	markTried func()
}

func newCardPublisher(cfg *Config, keys *e2ee.Keyring, former *formerCards, directory *cardDirectory, skew *skew) *cardPublisher {
	tried := make(chan struct{})
	p := &cardPublisher{
		cfg: cfg, keys: keys, former: former, requests: directory.requests, directory: directory, skew: skew,
		tried: tried, markTried: sync.OnceFunc(func() { close(tried) }),
	}
	connected := cfg.Trace.Connected
	cfg.Trace.Connected = func(r handshake.Relay) {
		if r.Version == 1 { // a legacy session has no cards
			p.markTried()
		}
		connected(r)
	}
	return p
}

// cardPatience is how long New waits for the relay's answer about our card.
const cardPatience = 5 * time.Second

// awaitFirst waits for the first attempt to publish. Until then, messages to us would not be
// post-quantum.
func (p *cardPublisher) awaitFirst(ctx, life context.Context) {
	select {
	case <-p.tried:
	case <-time.After(cardPatience):
	case <-ctx.Done():
	case <-life.Done():
	}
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
			return p.former.share(ctx)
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

// checkInterval is the longest time between the checks of keepValid.
const checkInterval = 24 * time.Hour

// keepValid is keepPublished for a session that does not read letters. It publishes only derived cards, which the
// primary session can open wherever it runs, and leaves a valid card with random keys alone.
func (p *cardPublisher) keepValid(ctx context.Context) {
	for failures := 0; ; {
		wait, err := p.renewDerived(ctx)
		// A secondary Client may only be about to share the identity, as while it offers the identity to another device.
		if err == nil && !p.cfg.Secondary {
			err = p.former.share(ctx)
		}
		p.markTried()
		if ctx.Err() != nil {
			return
		}
		if err != nil { // without a card, contacts use suite 2
			p.cfg.Logger.Debug("client: cannot check or renew the card at the relay", "err", err)
			wait = republishPause(err, failures)
			failures++
		}
		// The relay does not accept the verb from a new device, which has no card.
		if isRefused(err, frame.CodeUnknownVerb) || !retry.Sleep(ctx, wait) {
			return
		}
	}
}

// renewDerived publishes a derived card if one is due, and returns when to check again.
func (p *cardPublisher) renewDerived(ctx context.Context) (wait time.Duration, _ error) {
	var theirs *crypto.Card
	encoded, err := p.directory.GetCard(ctx, p.cfg.Identity.Public())
	if err == nil {
		theirs, err = crypto.ParseCard(encoded)
	}
	if err != nil && !errors.Is(err, e2ee.ErrNoCard) {
		return 0, err
	}
	card, err := p.keys.Renewal(theirs)
	switch {
	case err != nil:
		return 0, err
	case card != nil:
		return checkInterval, p.put(ctx, card)
	}
	return min(checkInterval, theirs.NotAfter().Sub(p.cfg.Now())+time.Second), nil
}

// makeReadable replaces the card at the relay with a derived one, if its keys are on another device. A session that does
// not read letters does that only when it needs a group's key from another member.
func (p *cardPublisher) makeReadable(ctx context.Context) error {
	encoded, err := p.directory.GetCard(ctx, p.cfg.Identity.Public())
	if err != nil {
		return err
	}
	theirs, err := crypto.ParseCard(encoded)
	if err != nil {
		return err
	}
	card, err := p.keys.Replacement(theirs)
	if card == nil {
		return err
	}
	return p.put(ctx, card)
}

// republishDelay is the time between attempts to publish a card that the relay has refused.
const republishDelay = 10 * time.Minute

// republishPause returns the time until the next attempt, after a number of earlier failures on this connection.
func republishPause(err error, failures int) time.Duration {
	if isTemporary(err) {
		return groupdriver.Backoff.Delay(failures)
	}
	return republishDelay
}

// keepPublished publishes our card, and each renewal of it, until the connection ends.
func (p *cardPublisher) keepPublished(ctx context.Context) {
	var pruning sync.WaitGroup
	defer pruning.Wait()
	for failures := 0; ; {
		_, renewed := p.keys.Current()
		err := p.publish(ctx)
		p.markTried()
		if ctx.Err() != nil {
			return
		}
		again := time.NewTimer(republishPause(err, failures))
		// The relay does not accept the verb from a new device, which has no card.
		if err == nil || isRefused(err, frame.CodeUnknownVerb) {
			again.Stop()
		} else {
			p.cfg.Logger.Warn("client: cannot publish our card; contacts may use an older one or none", "err", err)
			failures++
		}
		if err == nil {
			pruning.Go(func() {
				if retry.Sleep(ctx, e2ee.BacklogTime) {
					p.former.prune(ctx)
				}
			})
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
	const begin = `{"t":"put_card","stored_files":true,"card":`
	_, err := p.requests.Do(ctx, withText(begin, base64.StdEncoding.EncodeToString(card.Bytes())))
	return err
}

// withText completes a JSON object whose last value is a string.
func withText(begin, text string) []byte {
	return append(frame.AppendText([]byte(begin), text), '}')
}
