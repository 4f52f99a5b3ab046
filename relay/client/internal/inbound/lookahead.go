package inbound

import (
	"time"

	"github.com/sotto-relay/sotto/frame"
)

// Limits of the lookahead (spec native.md, "Retries").
const (
	maxPassedLetters = 1 << 14
	maxPassedBytes   = 64 << 20
	passAfter        = time.Second
)

// A lookahead gets group keys, files and other senders' letters past those that the application is slow to take. It skips the
// slow ones, so that the relay delivers later ones, but leaves them in the Queue. They stay at the relay until they are
// acknowledged as usual. It is guarded by Queue.mu.
type lookahead struct {
	uploads  int  // files that are being sent, whose receivers' answers must get through
	starved  bool // a worker is idle, since all letters that are due have busy senders
	watching bool // a call of passLetters is due
	warned   bool // warned is set once a warning has said that the limits were reached.
}

// BeginUpload turns the lookahead on until end is called.
func (q *Queue) BeginUpload() (end func()) {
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

func (q *Queue) expectsOthers() bool { return q.ahead.uploads > 0 || q.cfg.ExpectsOthers() }

// watchWindow schedules passLetters if half the window is in use.
func (q *Queue) watchWindow() {
	used := q.lines.window
	if q.cfg.IsWorker || q.ahead.watching || used.Messages < WindowLetters/2 && used.Bytes < WindowBytes/2 {
		return
	}
	if q.ahead.starved || q.expectsOthers() {
		q.ahead.watching = true
		time.AfterFunc(passAfter, q.passLetters)
	}
}

// passLetters skips the letters that have waited for passAfter.
func (q *Queue) passLetters() {
	warn := false
	defer func() { // The warning is logged after unlocking.
		if warn {
			q.cfg.Logger.Warn("client: unread letters are holding up files and group keys; consume them with Messages or Handle")
		}
	}()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ahead.watching = false
	forWorkers := !q.expectsOthers()
	for _, next := range q.lines.due {
		// A letter that is being handled is skipped too, since the relay stores letters in the order of skipping.
		for _, a := range next.line.letters {
			if a.passed || !a.Kept {
				continue
			}
			if forWorkers && !q.relayCanStore(a) {
				break
			}
			if time.Since(a.queued) < passAfter {
				q.watchWindow()
				break
			}
			if !q.pass(a) {
				warn = !forWorkers && !q.ahead.warned
				q.ahead.warned = q.ahead.warned || warn
				return
			}
		}
	}
}

// relayCanStore reports whether the sender's quota has room for a and a whole window more. Otherwise the relay could
// refuse letters that are handled all the same.
func (q *Queue) relayCanStore(a *Arrival) bool {
	if a.Frame.Flags&frame.FlagStore != 0 { // the relay has stored it already
		return true
	}
	passed := a.line.passed
	if q.quota.Messages > 0 && passed.Messages+1 > q.quota.Messages-WindowLetters {
		return false
	}
	return q.quota.Bytes <= 0 || passed.Bytes+a.Size <= q.quota.Bytes-WindowBytes
}

// pass takes a letter out of the relay's window, or returns false at the limits.
func (q *Queue) pass(a *Arrival) bool {
	if passed := q.lines.passed; passed.Messages >= maxPassedLetters || passed.Bytes+a.Size > maxPassedBytes {
		return false
	}
	q.lines.setPassed(a)
	a.Skip()
	return true
}

// setAside passes a letter that waits for a retry, unless an earlier one could not be passed. The relay would then store
// them out of order.
func (q *Queue) setAside(a *Arrival) {
	if l := a.line; a.Kept && !a.passed && !l.blocked {
		l.blocked = !q.pass(a)
	}
}

// hasRoomToWait reports whether a may join a line that waits for a retry. A relay hands over any number of letters, but refuses
// to their sender those that are skipped beyond its quota. The margin is for what it stores regardless of the quota when a
// session ends. Ephemeral letters take room from those of other senders, so they join only a short line.
func (q *Queue) hasRoomToWait(l *line, a *Arrival) bool {
	switch {
	case !a.Kept:
		return l.all.Messages < WindowLetters/8 && l.all.Bytes < WindowBytes/8
	case q.quota.Messages > 0 && l.all.Messages-maxPassedLetters/4 >= q.quota.Messages:
		return false
	}
	return q.quota.Bytes <= 0 || l.all.Bytes-maxPassedBytes/4 < q.quota.Bytes
}
