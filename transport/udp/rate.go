package udp

import (
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/internal/ratelimit"
)

// maxSources bounds the sources that are limited in one second.
const maxSources = 1 << 16

// newSourceLimiter returns the limiter for incoming datagrams, by sourceKey.
//
// Sources beyond maxSources are not limited. A flood that can forge so many could send millions
// of datagrams a second within the rate, while rejecting unknown sources would reject everybody.
func newSourceLimiter(perSecond int) *ratelimit.Limiter[uint64] {
	r := ratelimit.Rate{Interval: time.Second / time.Duration(perSecond), Depth: time.Second}
	return ratelimit.New[uint64](r, maxSources, ratelimit.AllowNew)
}

// paceRate returns the rate at which one connection may send.
func paceRate(perSecond int) ratelimit.Rate {
	interval := time.Second / time.Duration(perSecond)
	return ratelimit.Rate{Interval: interval, Depth: max(paceDepth, interval)}
}

// sourceKey is the IPv4 address, or the /64 of an IPv6 one. (The networks of IPv6
// that share a key with an IPv4 address are not in use.)
func sourceKey(a netip.Addr) (k uint64) {
	b := a.As16()
	part := b[:8]
	if a.Is4() {
		part = b[12:]
	}
	for _, c := range part {
		k = k<<8 | uint64(c)
	}
	return k
}
