package groupdriver

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
)

// Backoff paces background work after a failure that may pass. Copy it before counting attempts with it.
var Backoff = retry.Backoff{Min: 2 * time.Second, Max: 10 * time.Minute, Jitter: retry.HalfJitter}

// Persist does background work, and repeats it after each failure that may pass, until ctx ends. It reports the first error.
func (d *Driver) Persist(ctx context.Context, work func(context.Context) error) {
	for failures := 0; ; failures++ {
		err := work(ctx)
		if failures == 0 && ctx.Err() == nil {
			d.Report(err)
		}
		if !d.cfg.IsTemporary(err) || !retry.Sleep(ctx, Backoff.Delay(failures)) {
			return
		}
	}
}

// listAgainAfter has the relay's list of groups read again, if err may pass. A group that the client has not joined yet
// has no machine that would try again. It does not block.
func (d *Driver) listAgainAfter(err error) {
	if d.cfg.IsTemporary(err) {
		d.listAgainSoon()
	}
}

func (d *Driver) listAgainSoon() { chans.Signal(d.listAgain) }
