package mailbox

import (
	"context"
	"net/http"
	"time"
)

// A key is busy while busyProofs of its proofs are on record. Those older than busyWindow are
// then replaced by a floor, below which every proof is refused. So a high request rate costs a
// key some tolerance for a slow clock, instead of costing the relay memory.
const (
	busyProofs = 1000
	busyWindow = clockSlack + 5*time.Second // a Client that is further behind adjusts its clock
)

var errBusyKey = later(http.StatusTooManyRequests, "too many requests of this key", time.Minute)

// expiry returns the last moment at which p can be accepted.
func (o *Options) expiry(p *proof) time.Time { return p.stamp.Add(o.Window + p.maxUpload) }

// A replayGuard lets each proof be used once. The caller holds the proof's lock in this process.
// Errors are refusals.
type replayGuard interface {
	// begin refuses a proof that may have been used, and consumes a nonce. For a timestamp, the
	// caller must then call commit or abort.
	begin(ctx context.Context, p *proof) error

	// commit consumes a timestamp whose request has been answered.
	commit(ctx context.Context, p *proof) error

	// abort lets the client repeat a request that could not be answered.
	abort(ctx context.Context, p *proof)
}

const usedBucket = "mailbox.used"

// localGuard is the replayGuard of a single relay.
type localGuard struct {
	*Options
	used *ledger
}

func (g localGuard) begin(ctx context.Context, p *proof) error {
	if err := g.checkUnused(ctx, p); err != nil || p.nonce == nil {
		return err
	}
	return g.commit(ctx, p)
}

func (g localGuard) commit(ctx context.Context, p *proof) error {
	if err := g.used.add(ctx, p.key, g.expiry(p), p.id()); err != nil {
		return failed(err)
	}
	return nil
}

func (localGuard) abort(context.Context, *proof) {}

// checkUnused refuses p if it may have been used, or if its use could not be recorded.
func (g localGuard) checkUnused(ctx context.Context, p *proof) error {
	used, count, err := g.used.has(ctx, p.key, p.id())
	switch {
	case err != nil:
		return failed(err)
	case used:
		return errUsed
	case g.stale(p), !g.expiry(p).After(g.used.floor(p.key)): // the ledger may have forgotten it
		return errStamp
	}
	if count >= busyProofs && g.Window > busyWindow {
		// Rounding limits this to one write in five seconds.
		count = g.used.raiseFloor(ctx, p.key, time.Now().Add(g.Window-busyWindow).Truncate(5*time.Second))
	}
	switch total := g.used.size(); {
	case count >= min(g.PerKey, g.used.each), count >= busyProofs && total >= g.used.most/2:
		return errBusyKey
	case total >= g.used.most:
		return failed(errLedgerFull)
	}
	return nil
}
