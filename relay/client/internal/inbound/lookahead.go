package client

import (
	"log/slog"
	"time"
)

// Limits of the lookahead (spec groups.md, "Publications").
const (
	maxPassedLetters = 1 << 14
	maxPassedBytes   = 64 << 20
	passAfter        = time.Second
)

// A lookahead gets group keys and files past letters that the application is slow to take. It skips those letters,
// so that the relay delivers later ones, but leaves them in the inbound queue. They stay at the relay until
// they are acknowledged as usual. It is guarded by inbound.mu.
type lookahead struct {
	isWanted func() bool // may be nil
	logger   *slog.Logger

	uploads        int  // files that are being sent, whose receivers' answers must get through
	letters, bytes int  // that are queued and were skipped
	watching       bool // a call of passLetters is due
	warned         bool // that the limits were reached
}

// beginUpload turns the lookahead on until end is called.
func (q *inbound) beginUpload() (end func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ahead.uploads++
	q.watchWindow()
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.ahead.uploads--
	}
}

// account counts an arrival that enters the queue, or with a sign of -1 one that leaves it. The caller
// holds mu.
func (q *inbound) account(a *arrival, sign int) {
	q.bytes += sign * len(a.letter.Data)
	if a.passed {
		q.ahead.letters += sign
		q.ahead.bytes += sign * len(a.letter.Data)
	}
}

// inWindow measures the queued letters that were not skipped. The caller holds mu.
func (q *inbound) inWindow() (letters, bytes int) {
	return len(q.queue) + q.postponed.letters - q.ahead.letters, q.bytes - q.ahead.bytes
}

// watchWindow schedules passLetters if half the window is in use. The caller holds mu.
func (q *inbound) watchWindow() {
	letters, bytes := q.inWindow()
	if q.ahead.watching || letters < windowLetters/2 && bytes < windowBytes/2 {
		return
	}
	if q.ahead.uploads > 0 || q.ahead.isWanted != nil && q.ahead.isWanted() {
		q.ahead.watching = true
		time.AfterFunc(passAfter, q.passLetters)
	}
}

// passLetters skips the letters that have waited for passAfter, oldest first.
func (q *inbound) passLetters() {
	warn := false
	defer func() { // after unlocking
		if warn {
			q.ahead.logger.Warn("client: unread letters are holding up files and group keys; consume them with Messages or Handle")
		}
	}()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ahead.watching = false
	for _, a := range q.queue {
		switch {
		case a.passed || !a.kept:
		case time.Since(a.queued) < passAfter:
			q.watchWindow()
			return
		case !q.pass(a):
			warn, q.ahead.warned = !q.ahead.warned, true
			return
		}
	}
}

// pass takes a waiting letter out of the relay's window, or returns false at the limits. The caller holds mu.
func (q *inbound) pass(a *arrival) bool {
	if q.ahead.letters >= maxPassedLetters || q.ahead.bytes+len(a.letter.Data) > maxPassedBytes {
		return false
	}
	q.account(a, -1)
	a.passed = true
	q.account(a, 1)
	a.skip()
	return true
}
