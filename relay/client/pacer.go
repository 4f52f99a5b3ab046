package client

import (
	"context"
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/frame"
)

// A bucket describes a token bucket. A zero rate is unlimited.
type bucket struct {
	rate  float64
	burst int
}

// The pace before the relay has reported its limits. A relay with only handshake v1 never does.
var (
	cautiousMessages = bucket{180, 128}
	cautiousBytes    = bucket{7 << 20, 16 << 20}
)

// A pacer keeps a Client within its relay's rates. The relay would otherwise read more slowly,
// which delays acknowledgements too. It is safe for concurrent use.
type pacer struct {
	ownMessages, ownBytes         bucket // from Config
	messages, bytes, publications *rate.Limiter

	mu      sync.Mutex
	refunds int // tokens of publications that the relay has not charged for
}

func newPacer(cfg *Config) *pacer {
	p := &pacer{
		ownMessages: bucket{cfg.MessageRate, cfg.MessageBurst}, ownBytes: bucket{cfg.ByteRate, cfg.ByteBurst},
		publications: rate.NewLimiter(rate.Inf, math.MaxInt32),
	}
	p.messages = rate.NewLimiter(p.ownMessages.or(cautiousMessages).limit())
	p.bytes = rate.NewLimiter(p.ownBytes.or(cautiousBytes).limit())
	return p
}

// or fills in the fields that are not set.
func (b bucket) or(other bucket) bucket {
	orDefault(&b.rate, other.rate)
	orDefault(&b.burst, other.burst)
	return b
}

func (b bucket) limit() (rate.Limit, int) {
	if b.rate <= 0 {
		return rate.Inf, math.MaxInt32
	}
	return rate.Limit(b.rate), max(b.burst, 1)
}

func (b bucket) applyTo(l *rate.Limiter) {
	limit, burst := b.limit()
	l.SetLimit(limit)
	l.SetBurst(burst)
}

// adopt takes over a relay's limits, except where the Config has its own rate.
func (p *pacer) adopt(c *frame.Capabilities) {
	l := &c.Limits
	messages, bytes := bucket{l.MessagesPerSecond, l.MessageBurst}, bucket{l.BytesPerSecond, l.ByteBurst}
	if p.ownMessages.rate <= 0 {
		p.ownMessages.or(messages).applyTo(p.messages)
		bucket{l.PublicationsPerSecond, l.PublicationBurst}.applyTo(p.publications)
	}
	if p.ownBytes.rate <= 0 {
		p.ownBytes.or(bytes).applyTo(p.bytes)
	}
}

// wait blocks until f may be sent.
func (p *pacer) wait(ctx context.Context, f *frame.Brep) error {
	now := time.Now()
	delay := max(reserve(p.messages, now, 1), reserve(p.bytes, now, f.Size()))
	if f.Type == frame.TypePublish || f.Type == frame.TypeRoomSend {
		delay = max(delay, p.reservePublication(now))
	}
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// refund returns the token of a publication (spec native.md, "Publication rate").
func (p *pacer) refund() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refunds++
}

// reservePublication uses a refund if there is one. Refunds and tokens together never exceed the burst.
func (p *pacer) reservePublication(now time.Time) time.Duration {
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
	return 0 // the burst has just been lowered
}
