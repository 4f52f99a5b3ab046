package client

import "time"

// Limits of the lookahead (spec groups.md, "Publications").
const (
	maxPassedLetters = 1 << 14
	maxPassedBytes   = 64 << 20
	passAfter        = time.Second
)

// A lookahead gets group keys past letters that the application is slow to take. It skips those letters,
// so that the relay delivers later ones, but leaves them in the inbound queue. They stay at the relay until
// they are acknowledged as usual. It is guarded by inbound.mu.
type lookahead struct {
	letters, bytes int  // that are queued and were skipped
	watching       bool // a call of passLetters is due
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
	return len(q.queue) - q.ahead.letters, q.bytes - q.ahead.bytes
}

// watchWindow schedules passLetters if half the window is in use. The caller holds mu.
func (q *inbound) watchWindow() {
	letters, bytes := q.inWindow()
	if !q.ahead.watching && (letters >= windowLetters/2 || bytes >= windowBytes/2) && q.expectsKeys != nil && q.expectsKeys() {
		q.ahead.watching = true
		time.AfterFunc(passAfter, q.passLetters)
	}
}

// passLetters skips the letters that have waited for passAfter, oldest first.
func (q *inbound) passLetters() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ahead.watching = false
	for _, a := range q.queue {
		switch {
		case a.passed || !a.kept:
		case time.Since(a.queued) < passAfter:
			q.watchWindow()
			return
		case q.ahead.letters >= maxPassedLetters || q.ahead.bytes+len(a.letter.Data) > maxPassedBytes:
			return
		default:
			q.account(a, -1)
			a.passed = true
			q.account(a, 1)
			a.skip()
		}
	}
}
