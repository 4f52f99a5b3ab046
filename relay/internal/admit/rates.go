package admit

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/relay/msg"
)

// Rates holds the token buckets of a connection. A nil bucket is unlimited.
type Rates struct {
	Messages, Publications, Bytes *rate.Limiter
}

// NewBucket returns a full bucket, or nil if perSecond is not positive.
func NewBucket(perSecond float64, burst int) *rate.Limiter {
	if perSecond <= 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(perSecond), burst)
}

// Overdraw takes n tokens, and returns how long it takes until the bucket has paid for them.
func Overdraw(bucket *rate.Limiter, now time.Time, n int) (delay time.Duration) {
	for burst := bucket.Burst(); n > 0; n -= burst { // one reservation cannot exceed the burst
		delay = bucket.ReserveN(now, min(n, burst)).DelayFrom(now)
	}
	return delay
}

// Overdrawn reports whether any bucket is in debt.
func (r *Rates) Overdrawn() bool {
	inDebt := func(b *rate.Limiter) bool { return b != nil && b.Tokens() < 0 }
	return inDebt(r.Messages) || inDebt(r.Publications) || inDebt(r.Bytes)
}

// refilled reports whether the buckets that outlast a session are full.
func (r *Rates) refilled() bool {
	full := func(b *rate.Limiter) bool { return b == nil || b.Tokens() >= float64(b.Burst()) }
	return full(r.Messages) && full(r.Publications)
}

// A RateCache keeps the buckets of ended sessions until they have refilled, so that reconnecting
// does not reset a limit. It is safe for concurrent use, and its zero value is empty.
type RateCache struct {
	mu    sync.Mutex
	rates map[rateKey]Rates
	swept time.Time
}

type rateKey struct {
	source  netip.Prefix
	address msg.Address
}

// Save remembers the rates of a session that is ending.
func (c *RateCache) Save(source netip.Prefix, a msg.Address, r Rates) {
	if r.refilled() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.swept) > time.Second {
		c.swept = now
		maps.DeleteFunc(c.rates, func(_ rateKey, old Rates) bool { return old.refilled() })
	}
	if c.rates == nil {
		c.rates = make(map[rateKey]Rates)
	}
	c.rates[rateKey{source, a}] = r
}

// Restore replaces buckets of r with saved ones that have fewer tokens.
func (c *RateCache) Restore(source netip.Prefix, a msg.Address, r *Rates) {
	if *r == (Rates{}) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	key := rateKey{source, a}
	saved := c.rates[key]
	r.Messages = emptier(r.Messages, saved.Messages)
	r.Publications = emptier(r.Publications, saved.Publications)
	delete(c.rates, key)
}

// Len returns the number of sessions whose rates are remembered.
func (c *RateCache) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.rates)
}

func emptier(current, saved *rate.Limiter) *rate.Limiter {
	if current != nil && saved != nil && saved.Tokens() < current.Tokens() {
		return saved
	}
	return current
}
