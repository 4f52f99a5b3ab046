package e2ee

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

const pruneInterval = 24 * time.Hour

// Prune replaces the expired cards in the store with their serials, at once and then daily, until ctx is done.
func (cs *Contacts) Prune(ctx context.Context) {
	for ctx.Err() == nil {
		err := cs.pruneAll(ctx)
		if err != nil && ctx.Err() == nil {
			cs.stored.Report(err)
		}
		retry.Sleep(ctx, pruneInterval)
	}
}

func (cs *Contacts) pruneAll(ctx context.Context) error {
	expired, err := cs.stored.Expired(ctx, cs.now())
	if err != nil {
		return err
	}
	for _, who := range expired {
		if err := cs.prune(ctx, who); err != nil {
			return err
		}
	}
	return nil
}

func (cs *Contacts) prune(ctx context.Context, who crypto.PublicKey) error {
	ctx, cancel := context.WithTimeout(ctx, store.Timeout)
	defer cancel()
	c, err := cs.acquire(ctx, who)
	if err != nil {
		return err
	}
	defer cs.release(c)
	known, err := cs.stored.Get(ctx, who) // another process may have stored a later card than the cached one
	if err != nil || known.Card == nil || known.MinSerial == 0 || !cs.now().After(known.Card.NotAfter()) {
		return err
	}
	return cs.stored.Put(ctx, who, store.Contact{MinSerial: known.MinSerial})
}
