package probe

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
)

// BenchOptions holds the arguments of sotto bench.
type BenchOptions struct {
	*account.Remote
	Console   *console.Console
	RelayKey  *crypto.PublicKey // may be nil
	Unlimited bool              // the relay has no rate limits, so senders need not pace themselves
	Pairs     int
	Size      int // Size is the size of a message's content in bytes.
	Duration  time.Duration
	Count     int // messages per sender; zero for no limit
	JSON      bool
}

// The bounds of the options, which limit the memory and time that a run takes.
const (
	MaxPairs    = 250 // 500 connections, half of a relay's default limit per source
	MaxSize     = 1 << 20
	MaxDuration = 10 * time.Minute
)

// Bench sends messages between pairs of new identities, and prints a BenchResult.
func Bench(ctx context.Context, b *BenchOptions) error {
	if b.Unlimited {
		return b.measure(ctx, 0)
	}
	return b.measure(ctx, b.remoteRate())
}

// remoteRate returns the messages per second for each sender at a relay with default limits. It is
// half of the limit per connection, so that messages that the network delays may arrive in a burst.
func (b *BenchOptions) remoteRate() float64 {
	l := relay.Limits{}.WithDefaults().ForDialect(brep.Dialect{})
	return min(l.MessageRate/2, l.ByteRate/2/float64(b.frameSize()))
}

// A BenchResult is what bench prints.
type BenchResult struct {
	Relay     string  `json:"relay"`
	Pairs     int     `json:"pairs"`
	Size      int     `json:"size"`           // Size is the size of a message's content in bytes.
	Rate      float64 `json:"rate,omitempty"` // messages per second and sender; zero if unpaced
	Seconds   float64 `json:"seconds"`
	Sent      uint64  `json:"sent"`
	Received  uint64  `json:"received"`
	PerSecond float64 `json:"messages_per_second"`
	Megabytes float64 `json:"megabytes_per_second"` // Megabytes is the content received per second, in 10^6 bytes.
	P50       float64 `json:"p50_ms"`
	P90       float64 `json:"p90_ms"`
	P99       float64 `json:"p99_ms"`
	P999      float64 `json:"p99_9_ms"`
	Max       float64 `json:"max_ms"`
}

func (b *BenchOptions) print(r *BenchResult) error {
	if b.JSON {
		return console.WriteJSON(b.Console.Stdout, r)
	}
	pace := "as fast as it goes"
	if r.Rate > 0 {
		pace = fmt.Sprintf("%.4g messages/s each", r.Rate)
	}
	_, err := fmt.Fprintf(b.Console.Stdout, `relay       %s
load        %d pairs, %d bytes, %s
messages    %d sent, %d received, in %.2f s
throughput  %.0f messages/s, %.2f MB/s
latency ms  p50 %.3f  p90 %.3f  p99 %.3f  p99.9 %.3f  max %.3f
`, r.Relay, r.Pairs, r.Size, pace, r.Sent, r.Received, r.Seconds, r.PerSecond, r.Megabytes, r.P50, r.P90, r.P99, r.P999, r.Max)
	return err
}
