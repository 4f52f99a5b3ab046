package groupdriver

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// lastingCards finds the cards to which key blocks are sealed (spec groups.md, "Lasting cards"). It is safe for
// concurrent use.
type lastingCards struct {
	cfg *Config
	own *crypto.LastingCard
	key *crypto.OpenKey // key opens what is sealed to own.
}

// A cardSet has the cards of some members, and no entry for those without one.
type cardSet map[crypto.PublicKey]*crypto.LastingCard

// known returns the cards that the client has of some keys.
func (l *lastingCards) known(ctx context.Context, keys []crypto.PublicKey) cardSet {
	found := make(cardSet)
	for _, k := range keys {
		if k == l.own.Identity() {
			found[k] = l.own
			continue
		}
		card, err := l.cfg.LastingCards.Get(ctx, k)
		if err != nil && ctx.Err() == nil {
			l.cfg.LastingCards.Report(err)
		}
		if card != nil {
			found[k] = card
		}
	}
	return found
}

// find is like known, but also asks the relay for the missing cards, and stores them. After an error, it returns the
// cards that it has found so far. conn may be nil.
func (l *lastingCards) find(ctx context.Context, conn *exchange.Conn, keys []crypto.PublicKey) (cardSet, error) {
	found := l.known(ctx, keys)
	if conn == nil || !conn.Supported {
		return found, nil
	}
	missing := slices.DeleteFunc(slices.Clone(keys), func(k crypto.PublicKey) bool { return found[k] != nil })
	for batch := range slices.Chunk(missing, logs.MaxLastingKeys) {
		cards, err := l.fetch(conn, batch)
		if err != nil && conn.Context.Err() != nil {
			return found, exchange.ErrDisconnected
		}
		if err != nil {
			return found, fmt.Errorf("client: looking up the cards of a group's members: %w", err)
		}
		var storing sync.WaitGroup // concurrently, so that they share one disk write
		for _, card := range cards {
			found[card.Identity()] = card
			storing.Go(func() { l.keep(ctx, card) })
		}
		storing.Wait()
	}
	return found, nil
}

// fetch returns the valid cards that the relay has of some keys.
func (l *lastingCards) fetch(conn *exchange.Conn, keys []crypto.PublicKey) ([]*crypto.LastingCard, error) {
	answer, err := l.cfg.Requests.Do(conn.Context, logs.GetLastingRequest(keys))
	if l.cfg.IsRefused(err, frame.CodeUnknownVerb) { // the relay keeps no lasting cards
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	encoded, err := logs.DecodeLastingCards(answer.Payload)
	var cards []*crypto.LastingCard
	for _, b := range encoded {
		card, invalid := crypto.ParseLastingCard(b)
		if invalid == nil && slices.Contains(keys, card.Identity()) {
			cards = append(cards, card)
		}
	}
	return cards, err
}

func (l *lastingCards) keep(ctx context.Context, card *crypto.LastingCard) {
	err := l.cfg.LastingCards.Put(ctx, card)
	if err != nil && ctx.Err() == nil {
		l.cfg.LastingCards.Report(err)
	}
}
