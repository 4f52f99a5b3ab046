package mailbox

import (
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/ratelimit"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// remote returns the address of the client, or nil.
func (h *handler) remote(r *http.Request) net.Addr {
	ap, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return nil // a Unix socket, say
	}
	peer := net.TCPAddrFromAddrPort(ap)
	if client := netconn.Forwarded(peer, r.Header.Values("X-Forwarded-For"), h.TrustedProxies); client != nil {
		return client
	}
	return peer
}

// admit says whether a request may begin, before anything of it is looked at: so a
// flood of signatures that do not verify costs nothing.
func (h *handler) admit(remote net.Addr) error {
	if err := h.admitter.Admit(remote); err != nil {
		return refusalOf(relay.AsRefusal(err).Code)
	}
	if h.srv.Load() == relay.Overloaded {
		h.limited("Load")
		return refusalOf(relay.CodeOverloaded)
	}
	if !h.sources.allow(relay.Source(remote)) {
		h.limited("MessageRate")
		return later(http.StatusTooManyRequests, "too many requests", time.Second)
	}
	return nil
}

// limited reports that a limit has refused a request.
func (h *handler) limited(limit string) {
	host.OfServer(h.srv).LogLimit(Dialect{}.Name(), limit, 1)
	if h.srv.OnLimit != nil {
		h.srv.OnLimit(Dialect{}.Name(), limit)
	}
}

// sources limits requests by their source. The zero value has no limit.
type sources struct {
	limiter *ratelimit.Limiter[netip.Prefix]
	start   time.Time
}

func newSources(perSecond float64, burst int) sources {
	if perSecond <= 0 {
		return sources{}
	}
	return sources{ratelimit.New[netip.Prefix](ratelimit.PerSecond(perSecond, burst), 1<<16, ratelimit.ForgetOld), time.Now()}
}

func (s sources) allow(src netip.Prefix) bool {
	return s.limiter == nil || !src.IsValid() || s.limiter.Allow(src, time.Since(s.start))
}

// A share is an amount of something that users take parts of, each of them no more
// than a part of the whole.
type share[User comparable] struct {
	all, each int64

	mu   sync.Mutex
	used map[User]int64
	sum  int64
}

// take takes n more for a user, or says that there is not so much.
func (s *share[User]) take(u User, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sum+n > s.all || s.used[u]+n > s.each {
		return false
	}
	if s.used == nil {
		s.used = make(map[User]int64)
	}
	s.used[u] += n
	s.sum += n
	return true
}

func (s *share[User]) giveBack(u User, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sum -= n
	if s.used[u] -= n; s.used[u] == 0 {
		delete(s.used, u)
	}
}

// wait takes a place among the requests that wait, for a key.
func (h *handler) wait(key crypto.PublicKey) (leave func(), err error) {
	if !h.waiting.take(key, 1) {
		h.limited("Waiting,WaitingKey")
		return nil, later(http.StatusTooManyRequests, "too many requests are waiting", 10*time.Second)
	}
	return func() { h.waiting.giveBack(key, 1) }, nil
}
