package client

import (
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

// RetryAfter returns an error with which the function passed to [Client.Handle] asks to get the same letter again after
// a delay, with a higher Letter.Attempt. Later letters of that sender wait behind it, and those of others go on. All stay
// unacknowledged at the relay, so after a restart they come at once. The wait ends early at the letter's deadline.
//
// If the delay is negative or exceeds 7 days, RetryAfter returns an ordinary error, which ends Handle.
func RetryAfter(delay time.Duration) error {
	if delay < 0 || delay > outbox.RetryTime {
		return fmt.Errorf("client: invalid delay %v for RetryAfter: it must be between 0 and 7 days", delay)
	}
	return retryError(delay)
}

type retryError time.Duration

func (e retryError) Error() string {
	return fmt.Sprintf("client: the handler wants this letter again in %v", time.Duration(e))
}

// Ephemeral letters that wait for a retry take room from those of other senders, so they join only a short line.
var maxLineForUnkept = outbox.Load{Messages: windowLetters / 8, Bytes: windowBytes / 8}

// postponed holds the letters that wait for a retry, in a line for each sender. It is guarded by inbound.mu.
type postponed struct {
	lines   map[crypto.PublicKey]*retryLine
	letters int         // in all lines
	quota   outbox.Load // what the relay stores from one sender; zero is unknown or unlimited
}

type retryLine struct {
	letters []*arrival
	bytes   int
	timer   *time.Timer // ends the wait
	blocked bool        // the lookahead had no room for one of the letters
}

// hasRoom reports whether a may join a line. A relay hands over any number of letters, but refuses to their sender those that
// are skipped beyond its quota. The margin is for what it stores regardless of the quota when a session ends.
func (p *postponed) hasRoom(l *retryLine, a *arrival) bool {
	switch {
	case !a.kept:
		return len(l.letters) < maxLineForUnkept.Messages && l.bytes < maxLineForUnkept.Bytes
	case p.quota.Messages > 0 && len(l.letters)-maxPassedLetters/4 >= p.quota.Messages:
		return false
	}
	return p.quota.Bytes <= 0 || l.bytes-maxPassedBytes/4 < p.quota.Bytes
}

func (p *postponed) add(l *retryLine, a *arrival) {
	l.letters = append(l.letters, a)
	l.bytes += len(a.letter.Data)
	p.letters++
}

// end removes the line of a sender, and returns its letters.
func (p *postponed) end(sender crypto.PublicKey) []*arrival {
	l := p.lines[sender]
	if l == nil {
		return nil
	}
	l.timer.Stop()
	delete(p.lines, sender)
	p.letters -= len(l.letters)
	return l.letters
}

func (p *postponed) endAll() (letters []*arrival) {
	for sender := range p.lines {
		letters = append(letters, p.end(sender)...)
	}
	return letters
}

// postpone is like putBack, but holds all letters of that sender for a while, outside the relay's window.
func (q *inbound) postpone(a *arrival, delay time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil || !q.requeue(a) {
		return
	}
	if !a.letter.Deadline.IsZero() {
		delay = min(delay, a.letter.Deadline.Sub(q.clock.now()))
	}
	sender := a.letter.From
	q.queue = append(q.queue, q.postponed.end(sender)...) // another call of Handle may have begun a line
	l := new(retryLine)
	l.timer = time.AfterFunc(delay, func() { q.resume(sender, l) })
	q.postponed.lines[sender] = l
	isFromSender := func(a *arrival) bool { return a.letter.From == sender }
	for _, queued := range q.queue {
		if isFromSender(queued) {
			q.joinLine(l, queued)
		}
	}
	q.queue = slices.DeleteFunc(q.queue, isFromSender)
	signal(q.taken)
}

// joinLine makes a letter wait. It leaves the window unless an earlier one could not, since the relay would then store
// them out of order. The caller holds mu.
func (q *inbound) joinLine(l *retryLine, a *arrival) {
	q.postponed.add(l, a)
	if a.kept && !a.passed && !l.blocked {
		l.blocked = !q.pass(a)
	}
}

func (q *inbound) resume(sender crypto.PublicKey, l *retryLine) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.postponed.lines[sender] == l {
		q.queue = append(q.queue, q.postponed.end(sender)...)
		q.wake()
	}
}
