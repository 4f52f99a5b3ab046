package e2ee

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
)

// Prefetch looks up the cards of contacts in the background, in the given order and up to limit at a time. Sealing a
// message to one of the contacts then waits for that contact's lookup, or uses its answer. If the lookup has failed,
// sealing repeats the lookup, and so gets the error itself. stop cancels the remaining lookups, and waits for them.
func (cs *Contacts) Prefetch(ctx context.Context, contacts []crypto.PublicKey, limit int) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	waiting := make(chan crypto.PublicKey, len(contacts))
	for _, who := range contacts {
		waiting <- who
	}
	close(waiting)
	var running sync.WaitGroup
	for range min(limit, len(contacts)) {
		running.Go(func() {
			for who := range waiting {
				if _, err := cs.cardFor(ctx, who); err != nil { // spare a failing relay further lookups
					return
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}
