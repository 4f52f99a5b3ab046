package relay

import (
	"github.com/sotto-relay/sotto/internal/deadline"
	"golang.org/x/time/rate"
)

// Progress returns the bytes that the connection has read and written, or zeros if it is not a
// transport.Progresser. It may be called from any goroutine.
func (p *Port) Progress() (read, written int64) { return deadline.Progress(p.conn) }

// Paused reports whether the server has stopped reading because the connection is over its
// rate. A session must not take that for silence of its peer.
func (p *Port) Paused() bool {
	overdrawn := func(bucket *rate.Limiter) bool { return bucket != nil && bucket.Tokens() < 0 }
	return overdrawn(p.rates.messages) || overdrawn(p.rates.publications) || overdrawn(p.rates.bytes)
}
