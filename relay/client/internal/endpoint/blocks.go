package endpoint

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// Await repeats its request every askInterval, or after refusedInterval if the relay has refused it.
const askInterval, refusedInterval = 5 * time.Second, 5 * time.Minute

// Blocks tells direct paths, which the relay cannot stop, when their peers are blocked. It is safe for
// concurrent use.
type Blocks struct {
	requests *request.Table
	waiting  sync.Map // waiting maps a *context.CancelFunc to a crypto.PublicKey.
}

// Await returns true when key is blocked, or false when ctx is done. It asks the relay about blocks that
// other processes make.
func (b *Blocks) Await(ctx context.Context, key crypto.PublicKey) bool {
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	b.waiting.Store(&cancel, key)
	defer b.waiting.Delete(&cancel)
	for pause := askInterval; retry.Sleep(asking, pause); {
		answer, err := b.requests.Do(asking, request.Body("is_blocked", "key", key.String()))
		if pause = askInterval; err != nil {
			pause = refusedInterval
		} else if answer.Bool("blocked") {
			return true
		}
	}
	return ctx.Err() == nil
}

// Announce ends the calls of Await for key.
func (b *Blocks) Announce(key crypto.PublicKey) {
	for cancel, awaited := range b.waiting.Range {
		if awaited == key {
			(*cancel.(*context.CancelFunc))()
		}
	}
}
