package client

import (
	"log/slog"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

const (
	// maxUnreadable bounds the memory that a relay can make the Client use by sending letters that cannot be opened.
	maxUnreadable = 1 << 16

	// unreadablePause is how long the count must have stopped growing before it is logged.
	unreadablePause = time.Second
)

// unreadableLetters counts the letters that wait at the relay because the Client cannot open them, and logs one
// warning with their number. Its zero value is ready for concurrent use.
type unreadableLetters struct {
	mu      sync.Mutex
	waiting map[store.SeenKey]struct{}
	timer   *time.Timer // timer calls warn. It is nil until there is something to warn of.
	warn    func()      // warn does nothing after its first call.
}

func (u *unreadableLetters) add(k store.SeenKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, known := u.waiting[k]; known || len(u.waiting) == maxUnreadable {
		return
	}
	if u.waiting == nil {
		u.waiting = make(map[store.SeenKey]struct{})
	}
	u.waiting[k] = struct{}{}
	if u.timer != nil && u.timer.Stop() {
		u.timer.Reset(unreadablePause)
	}
}

func (u *unreadableLetters) remove(k store.SeenKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.waiting, k)
}

func (u *unreadableLetters) reset() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.waiting = nil
}

func (u *unreadableLetters) count() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.waiting)
}

// warnSoon schedules the warning, unless it was scheduled before. The warning is delayed because it includes the
// number of unreadable letters, which is not known when the first one arrives.
func (u *unreadableLetters) warnSoon(logger *slog.Logger, from crypto.PublicKey, why error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.timer != nil {
		return
	}
	u.warn = sync.OnceFunc(func() {
		logger.Warn("client: cannot open some letters; they wait at the relay, unless Config.DiscardUnreadable deletes them",
			"waiting", u.count(), "from", from, "err", why)
	})
	u.timer = time.AfterFunc(unreadablePause, u.warn)
}

// warnNow logs a warning that is still scheduled. It is called at the end of a session, since the program may exit next.
func (u *unreadableLetters) warnNow() {
	u.mu.Lock()
	timer, warn := u.timer, u.warn
	u.mu.Unlock()
	if timer != nil {
		timer.Stop()
		warn()
	}
}
