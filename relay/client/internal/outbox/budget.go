package outbox

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

// These are the limits of a waitBudget (spec native.md, "Flow control").
const (
	// maxWaitForOne limits the wait for one recipient.
	maxWaitForOne = 2 * time.Second
	// maxWaitForAll limits the wait for all recipients together, because one person can use any number of keys.
	maxWaitForAll = 4 * time.Second
	// minWaitForOne is granted to each recipient in any case, so that slow recipients cannot use up the time of a fast one.
	minWaitForOne = 100 * time.Millisecond

	// Reading makes up for waiting, so a recipient that reads at least this fast never runs out of time.
	readLettersPerSecond = 200
	readBytesPerSecond   = 4 << 20

	// The total wait for all recipients shrinks by one second in every recoveryFactor seconds.
	recoveryFactor = 20
	debtLifetime   = 10 * time.Minute
	maxDebtors     = 1024
)

// A waitBudget limits how long handlers wait for recipients to read, since the letters of all other
// senders wait meanwhile. It is guarded by Outbox.mu.
type waitBudget struct {
	// debts holds, for each recipient, the waiting time that it has not made up for by reading.
	debts *ttlcache.Cache[crypto.PublicKey, time.Duration]
	// total is the debt of all recipients together, as it was at the time totalAt.
	total   time.Duration
	totalAt time.Time
}

func newWaitBudget() waitBudget {
	return waitBudget{debts: ttlcache.New[crypto.PublicKey, time.Duration](maxDebtors)}
}

// left returns how much longer a handler may wait for a recipient. The result can be negative. It is rounded, because
// the total recovers continuously, and a few nanoseconds would otherwise always be left.
func (b *waitBudget) left(to crypto.PublicKey, now time.Time) time.Duration {
	debt, _ := b.debts.Get(to, now)
	return max(minWaitForOne-debt, min(maxWaitForOne-debt, maxWaitForAll-b.totalOn(now))).Truncate(time.Millisecond)
}

func (b *waitBudget) totalOn(now time.Time) time.Duration {
	return max(b.total-now.Sub(b.totalAt)/recoveryFactor, 0)
}

// charge records that a handler has waited for a recipient.
func (b *waitBudget) charge(to crypto.PublicKey, d time.Duration, now time.Time) {
	debt, _ := b.debts.Get(to, now)
	b.debts.Put(to, debt+d, now.Add(debtLifetime))
	b.total, b.totalAt = min(b.totalOn(now)+d, maxWaitForAll), now
}

// credit records that a recipient has read letters. Reading repays a debt, but earns no time beyond that.
func (b *waitBudget) credit(to crypto.PublicKey, read Load, now time.Time) {
	if debt, ok := b.debts.Get(to, now); ok {
		earned := time.Duration(read.Messages)*time.Second/readLettersPerSecond + time.Duration(read.Bytes)*time.Second/readBytesPerSecond
		b.charge(to, -min(earned, debt), now)
	}
}

// handlerTime returns how much longer a handler may wait for a recipient.
func (o *Outbox) handlerTime(to crypto.PublicKey) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.budget.left(to, time.Now())
}

// chargeHandler charges the time since the given instant to the handlers' budget for a recipient, if a handler was
// waiting for the caller.
func (o *Outbox) chargeHandler(ctx context.Context, to crypto.PublicKey, since time.Time) {
	if !o.cfg.InHandler(ctx) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.budget.charge(to, now.Sub(since), now)
}
