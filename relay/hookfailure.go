package relay

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A hookID identifies a function of the Policy, or Authenticate.
type hookID uint8

const (
	hookAuthenticate hookID = iota // includes AuthenticateSponsor at a guest's login
	hookSponsor
	hookConnect
	hookClaim
	hookSend
	hookPublish
	hookJoin
	hookSubscribe
	hookMatch
	hookPush
)

var hookNames = [...]string{
	hookAuthenticate: "Authenticate", hookSponsor: "AuthenticateSponsor",
	hookConnect: "Policy.Connect", hookClaim: "Policy.Claim", hookSend: "Policy.Send", hookPublish: "Policy.Publish",
	hookJoin: "Policy.Join", hookSubscribe: "Policy.Subscribe", hookMatch: "Policy.Match", hookPush: "Policy.Push",
}

// isHookFailure reports whether r, which may be nil, says that a hook could not decide.
func isHookFailure(r *Refusal) bool {
	return r != nil && (r.Code == CodeInternal || r.Code == CodeOverloaded && r.Err != nil)
}

// hookWarningInterval bounds the log of a hook that fails for some peers and works for others. After two warnings
// within that time, the hook counts as working only when it has not failed for as long.
const hookWarningInterval = time.Minute

// A hookLog tells the operator when a hook begins to fail, and when it works again. It is safe for concurrent use.
type hookLog struct {
	open atomic.Bool // a failure has been logged, and its end has not

	mu         sync.Mutex
	warned     time.Time
	failedAt   time.Time
	isFlapping bool // it has failed again soon after the previous warning
	failures   int  // failures counts the failures since recovery was last logged.
}

// failed records a failure. token is the peer's, which the hook may have quoted in its error.
func (l *hookLog) failed(log *slog.Logger, id hookID, r *Refusal, token string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures++
	l.failedAt = time.Now()
	if l.open.Load() {
		return
	}
	l.isFlapping = time.Since(l.warned) < hookWarningInterval
	l.warned = time.Now()
	l.open.Store(true)
	cause := fmt.Sprint(r)
	if token != "" {
		cause = strings.ReplaceAll(cause, token, "[token]")
	}
	log.Warn("a hook has failed, so clients may be refused; to refuse on purpose, return a *relay.Refusal",
		"hook", hookNames[id], "err", fmt.Sprintf("%.1000s", cause))
}

// decided records that the hook has allowed or deliberately refused something.
func (l *hookLog) decided(log *slog.Logger, id hookID) {
	if !l.open.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isFlapping && time.Since(l.failedAt) < hookWarningInterval {
		return
	}
	if l.open.Swap(false) {
		log.Info("a hook works again", "hook", hookNames[id], "failures", l.failures)
		l.failures = 0
	}
}

// tokenIn returns the token in the argument of a hook, if there is one.
func tokenIn(info any) string {
	switch info := info.(type) {
	case Credentials:
		return info.Token
	case ClaimInfo:
		return info.Token
	}
	return ""
}
