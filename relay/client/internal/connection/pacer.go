package connection

import (
	"context"
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
)

// A Bucket describes a token bucket. A zero rate is unlimited.
type Bucket struct {
	Rate  float64
	Burst int
}

// These set the pace until the relay has reported its limits. A relay with only handshake v1 never does.
var (
	cautiousMessages = Bucket{Rate: 180, Burst: 128}
	cautiousBytes    = Bucket{Rate: 7 << 20, Burst: 16 << 20}
)

// A Pacer keeps a client within its relay's rates. The relay would otherwise read more slowly,
// which delays acknowledgements too. It is safe for concurrent use.
type Pacer struct {
	ownMessages, ownBytes         Bucket // These are the limits of the Config.
	messages, bytes, publications *rate.Limiter

	mu      sync.Mutex
	refunds int // refunds counts the publications for which the relay has charged no token.
}

func newPacer(messages, bytes Bucket) *Pacer {
	p := &Pacer{
		ownMessages:  messages,
		ownBytes:     bytes,
		publications: rate.NewLimiter(rate.Inf, math.MaxInt32),
	}
	p.messages = rate.NewLimiter(p.ownMessages.or(cautiousMessages).limit())
	p.bytes = rate.NewLimiter(p.ownBytes.or(cautiousBytes).limit())
	return p
}

// or fills in the fields that are not set.
func (b Bucket) or(other Bucket) Bucket {
	if b.Rate <= 0 {
		b.Rate = other.Rate
	}
	if b.Burst <= 0 {
		b.Burst = other.Burst
	}
	return b
}

func (b Bucket) limit() (rate.Limit, int) {
	if b.Rate <= 0 {
		return rate.Inf, math.MaxInt32
	}
	return rate.Limit(b.Rate), max(b.Burst, 1)
}

func (b Bucket) applyTo(l *rate.Limiter) {
	limit, burst := b.limit()
	l.SetLimit(limit)
	l.SetBurst(burst)
}

// adopt takes over a relay's limits, except where the Config has its own rate.
func (p *Pacer) adopt(c *frame.Capabilities) {
	l := &c.Limits
	messages, bytes := Bucket{l.MessagesPerSecond, l.MessageBurst}, Bucket{l.BytesPerSecond, l.ByteBurst}
	if p.ownMessages.Rate <= 0 {
		p.ownMessages.or(messages).applyTo(p.messages)
		Bucket{l.PublicationsPerSecond, l.PublicationBurst}.applyTo(p.publications)
	}
	if p.ownBytes.Rate <= 0 {
		p.ownBytes.or(bytes).applyTo(p.bytes)
	}
}

// Wait blocks until f may be sent.
func (p *Pacer) Wait(ctx context.Context, f *frame.Brep) error {
	now := time.Now()
	delay := max(reserve(p.messages, now, 1), reserve(p.bytes, now, f.Size()))
	if f.Type == frame.TypePublish || f.Type == frame.TypeRoomSend {
		delay = max(delay, p.reservePublication(now))
	}
	if delay > 0 {
		retry.Sleep(ctx, delay)
	}
	return ctx.Err()
}

// Refund returns the token of a publication (spec native.md, "Publication rate").
func (p *Pacer) Refund() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refunds++
}

// reservePublication uses a refund if there is one. Refunds and tokens together never exceed the burst.
func (p *Pacer) reservePublication(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refunds = min(p.refunds, int(float64(p.publications.Burst())-max(p.publications.TokensAt(now), 0)))
	if p.refunds <= 0 {
		return reserve(p.publications, now, 1)
	}
	p.refunds--
	return 0
}

// reserve takes n tokens, or a whole burst if that is less, and returns how long to wait for them.
func reserve(l *rate.Limiter, now time.Time, n int) time.Duration {
	if r := l.ReserveN(now, min(n, l.Burst())); r.OK() {
		return r.DelayFrom(now)
	}
	return 0 // The burst has just been lowered.
}
