package cards

import (
	"context"
	"encoding/base64"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// A Publisher keeps the client's current card at the relay. It is safe for concurrent use.
type Publisher struct {
	cfg    *Config
	former *Former

	// tried is closed when the first attempt to publish has ended, or when none can be made.
	tried     <-chan struct{}
	markTried func()
}

// NewPublisher returns a Publisher that has not published anything yet.
func NewPublisher(cfg *Config, former *Former) *Publisher {
	tried := make(chan struct{})
	return &Publisher{cfg: cfg, former: former, tried: tried, markTried: sync.OnceFunc(func() { close(tried) })}
}

// SkipFirst ends the waits of AwaitFirst. It is called for a legacy session, which has no cards.
func (p *Publisher) SkipFirst() { p.markTried() }

// Patience is how long client.New waits for the relay's answer about our card.
const Patience = 5 * time.Second

// AwaitFirst waits for the first attempt to publish. Until then, messages to us would not be
// post-quantum.
func (p *Publisher) AwaitFirst(ctx, life context.Context) {
	select {
	case <-p.tried:
	case <-time.After(Patience):
	case <-ctx.Done():
	case <-life.Done():
	}
}

// Publish stores the current card at the relay. If the relay has a newer one, it issues a card that supersedes that.
func (p *Publisher) Publish(ctx context.Context) error {
	const attempts = 3 // Another session may be publishing too.
	for range attempts {
		card, _ := p.cfg.Keys.Current()
		if card == nil {
			return nil // Without a card, Client.Pairing promises none either.
		}
		switch err := p.put(ctx, card); {
		case err == nil:
			p.cfg.Keys.Published(card)
			return p.former.Share(ctx)
		case errors.Is(err, request.Refusal(frame.CodeExpired)):
			return p.cfg.Skew.Explain(err)
		case !errors.Is(err, request.Refusal(frame.CodeDenied)):
			return err
		}
		encoded, err := p.cfg.Directory.GetCard(ctx, card.Identity())
		if err != nil {
			return err
		}
		theirs, err := crypto.ParseCard(encoded)
		if err != nil || theirs.Identity() != card.Identity() {
			return e2ee.ErrSuperseded
		}
		if err := p.cfg.Keys.Supersede(ctx, theirs); err != nil {
			return err
		}
	}
	return e2ee.ErrSuperseded
}

// checkInterval is the longest time between the checks of KeepValid.
const checkInterval = 24 * time.Hour

// KeepValid replaces KeepPublished in a session that does not read letters. It publishes only derived cards, which the
// primary session can open wherever it runs, and leaves a valid card with random keys alone.
func (p *Publisher) KeepValid(ctx context.Context) {
	for failures := 0; ; {
		wait, err := p.renewDerived(ctx)
		// A secondary client shares no keys, since it may merely be offering the identity to another device.
		if err == nil && !p.cfg.Mode.IsSecondary() {
			err = p.former.Share(ctx)
		}
		p.markTried()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			// This is no reason for a warning, since contacts use suite 2 if they find no card.
			p.cfg.Logger.Debug("client: cannot check or renew the card at the relay", "err", err)
			wait = p.republishPause(err, failures)
			failures++
		}
		// The relay does not accept the verb from a new device, which has no card.
		if errors.Is(err, request.Refusal(frame.CodeUnknownVerb)) || !retry.Sleep(ctx, wait) {
			return
		}
	}
}

// renewDerived publishes a derived card if one is due, and returns when to check again.
func (p *Publisher) renewDerived(ctx context.Context) (wait time.Duration, _ error) {
	var theirs *crypto.Card
	encoded, err := p.cfg.Directory.GetCard(ctx, p.cfg.Identity.Public())
	if err == nil {
		theirs, err = crypto.ParseCard(encoded)
	}
	if err != nil && !errors.Is(err, e2ee.ErrNoCard) {
		return 0, err
	}
	card, err := p.cfg.Keys.Renewal(theirs)
	switch {
	case err != nil:
		return 0, err
	case card != nil:
		return checkInterval, p.put(ctx, card)
	}
	return min(checkInterval, theirs.NotAfter().Sub(p.cfg.Now())+time.Second), nil
}

// MakeReadable replaces the card at the relay with a derived one, if its keys are on another device. A session that does
// not read letters does that only when it needs a group's key from another member.
func (p *Publisher) MakeReadable(ctx context.Context) error {
	encoded, err := p.cfg.Directory.GetCard(ctx, p.cfg.Identity.Public())
	if err != nil {
		return err
	}
	theirs, err := crypto.ParseCard(encoded)
	if err != nil {
		return err
	}
	card, err := p.cfg.Keys.Replacement(theirs)
	if card == nil {
		return err
	}
	return p.put(ctx, card)
}

// republishDelay is the time between attempts to publish a card that the relay has refused.
const republishDelay = 10 * time.Minute

// republishPause returns the time until the next attempt, after a number of earlier failures on this connection.
func (p *Publisher) republishPause(err error, failures int) time.Duration {
	if p.cfg.IsTemporary(err) {
		return p.cfg.Backoff.Delay(failures)
	}
	return republishDelay
}

// KeepPublished publishes our card, and each renewal of it, until ctx is done.
func (p *Publisher) KeepPublished(ctx context.Context) {
	var pruning sync.WaitGroup
	defer pruning.Wait()
	for failures := 0; ; {
		_, renewed := p.cfg.Keys.Current()
		err := p.Publish(ctx)
		p.markTried()
		if ctx.Err() != nil {
			return
		}
		again := time.NewTimer(p.republishPause(err, failures))
		// The relay does not accept the verb from a new device, which has no card.
		if err == nil || errors.Is(err, request.Refusal(frame.CodeUnknownVerb)) {
			again.Stop()
		} else {
			p.cfg.Logger.Warn("client: cannot publish our card; contacts may use an older one or none", "err", err)
			failures++
		}
		if err == nil {
			pruning.Go(func() {
				if retry.Sleep(ctx, e2ee.BacklogTime) {
					p.former.Prune(ctx)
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
func (p *Publisher) put(ctx context.Context, card *crypto.Card) error {
	const begin = `{"t":"put_card","stored_files":true,"card":`
	_, err := p.cfg.Requests.Do(ctx, withText(begin, base64.StdEncoding.EncodeToString(card.Bytes())))
	return err
}

// withText completes a JSON object whose last value is a string.
func withText(begin, text string) []byte {
	return append(frame.AppendText([]byte(begin), text), '}')
}
