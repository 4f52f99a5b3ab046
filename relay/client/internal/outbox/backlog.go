package outbox

import (
	"cmp"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

const (
	// readingTime is how long senders wait for a recipient that acknowledges nothing. After that, the relay's quota decides.
	readingTime = 10 * time.Second

	// caughtUp is the number of unread letters at which a recipient counts as having nearly caught up.
	caughtUp = 16

	// maxPassed limits the length of backlog.passed.
	maxPassed = 1024

	// DefaultQuotaMessages applies at a relay that does not tell its quota.
	DefaultQuotaMessages = 1000
)

var (
	// defaultQuota is what a relay stores from one sender for one recipient, unless it says otherwise.
	defaultQuota = Load{Messages: DefaultQuotaMessages, Bytes: 32 << 20}

	// relayWindow is what a relay delivers without an acknowledgement.
	relayWindow = Load{Messages: 256, Bytes: 8 << 20}
)

// A backlog estimates which letters a recipient has not read, so that senders can wait before the relay would refuse
// their letters (spec native.md, "Flow control"). Receipts can be lost, so the estimate is used only to set the pace.
// It is guarded by Outbox.mu.
//
// A count from the relay could not replace the estimate. A relay reports a letter as read before it deletes the letter, so
// its count can include letters for which no further receipt will come, and senders would wait for them in vain.
type backlog struct {
	// unread lists the letters that the relay has accepted and the recipient has not read, oldest first.
	unread []unreadLetter
	// load is the number and the size of the letters in unread.
	load Load
	// addedAt is when the newest letter was added.
	addedAt time.Time
	// handed is set if the newest letter is in a relay's send queue, which holds less than an inbox.
	handed bool

	// passed holds the most recent letters that a later letter has overtaken, as is usual in a pool. They no longer
	// count as unread.
	passed []unreadLetter

	// uncounted says that the inbox holds more letters than the estimate, from an earlier run or from other senders.
	// It stays set until the recipient has nearly caught up.
	uncounted bool

	// readAt is when the recipient last read a letter, or was first seen online. It is zero if neither has happened
	// on this connection.
	readAt time.Time
	// hasRead is set once the recipient has been seen reading.
	hasRead bool
	// acknowledges is set once the recipient is known not to be a legacy client.
	acknowledges bool
}

type unreadLetter struct {
	id   [16]byte
	size int
}

// add counts a letter that the relay has accepted.
func (b *backlog) add(t transmission, s Status, quota Load) {
	if !b.load.fitsSize(t.size, quota) { // the relay has accepted the letter anyway, so the estimate was too high
		b.drop(len(b.unread))
	}
	b.unread = append(b.unread, unreadLetter{t.id, t.size})
	b.load.Add(t.size, 1)
	b.addedAt = time.Now()
	b.handed = s == Handed
	if b.handed && t.isSealed { // a sealed letter is handed only to a connected recipient that acknowledges
		b.notePresence(false)
	}
}

// drop forgets the n oldest letters.
func (b *backlog) drop(n int) {
	for _, u := range b.unread[:n] {
		b.load.Add(u.size, -1)
	}
	b.unread = b.unread[n:]
}

// read records that a letter was consumed, and returns the load that no longer counts as unread. The recipient has
// then passed the earlier letters too, whose receipts may have been lost.
//
// A letter that the backlog does not know normally shows that there are uncounted letters. It does not if isPending
// is set: the letter is then still in the Outbox, and the recipient's receipt has merely overtaken the relay's.
func (b *backlog) read(id [16]byte, isPending bool, quota Load) Load {
	before := b.load
	hasID := func(u unreadLetter) bool { return u.id == id }
	isKnown := true
	if i := slices.IndexFunc(b.unread, hasID); i >= 0 {
		b.passed = append(b.passed, b.unread[:i]...)
		b.passed = b.passed[max(len(b.passed)-maxPassed, 0):]
		b.drop(i + 1)
	} else if i := slices.IndexFunc(b.passed, hasID); i >= 0 {
		b.passed = slices.Delete(b.passed, i, i+1)
	} else {
		isKnown = isPending
	}
	b.uncounted = !isKnown || b.uncounted && b.load.Messages > min(caughtUp, quota.Messages/4)
	b.notePresence(true)
	return Load{before.Messages - b.load.Messages, before.Bytes - b.load.Bytes}
}

// notePresence records that the recipient is connected. A recipient that is not reading yet is given readingTime for
// its first letter, but only once.
func (b *backlog) notePresence(isReading bool) {
	b.acknowledges = true
	b.hasRead = b.hasRead || isReading
	if isReading || b.readAt.IsZero() {
		b.readAt = time.Now()
	}
}

// readingUntil returns the time until which the recipient can be expected to make room.
func (b *backlog) readingUntil() time.Time { return b.readAt.Add(readingTime) }

// isCrowded reports whether the recipient is reading an inbox that has uncounted letters. Room may then run out
// unexpectedly, and come back at any moment.
func (b *backlog) isCrowded() bool { return b.uncounted && time.Now().Before(b.readingUntil()) }

// unreserved returns the quota less the reserve for handlers' letters. Without a reserve, two handlers that answer each other
// during a flood would both wait for room.
func unreserved(quota Load) Load {
	return Load{Messages: quota.Messages - 1 - quota.Messages/64, Bytes: quota.Bytes - quota.Bytes/8}
}

// limits returns two limits for the unread letters of a recipient that is reading. Below the first limit, letters are sent
// without waiting for each other. Between the limits, they are sent one at a time. Beyond the second limit, they wait.
// The first limit leaves a margin, because a relay reports a letter as read before it deletes the letter.
func (b *backlog) limits(quota Load) (together, singly Load) {
	together = Load{
		Messages: quota.Messages - min(quota.Messages/4, relayWindow.Messages),
		Bytes:    quota.Bytes - min(quota.Bytes/4, relayWindow.Bytes),
	}
	singly = unreserved(quota)
	if b.handed && b.hasRead {
		singly = Load{Messages: min(singly.Messages, relayWindow.Messages), Bytes: min(singly.Bytes, relayWindow.Bytes)}
	}
	return together, singly
}

// SetQuota sets what the relay stores from one sender for one recipient. Zero selects the default.
func (o *Outbox) SetQuota(q Load) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.quota = Load{cmp.Or(max(q.Messages, 0), defaultQuota.Messages), cmp.Or(max(q.Bytes, 0), defaultQuota.Bytes)}
	for _, l := range o.lanes {
		l.changed.Fire()
	}
}

// NoteConnected records the relay's report that the recipient of a message is connected, and whether it is
// acknowledging messages.
func (o *Outbox) NoteConnected(id [16]byte, isReading bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.find(id)
	if m == nil {
		return
	}
	m.online = true
	m.lane.backlog.notePresence(isReading)
	if isReading {
		o.noteProgress(m.lane)
	}
}

// NoteConsumed records that a recipient has read or discarded a message, which may have left the Outbox.
func (o *Outbox) NoteConsumed(to crypto.PublicKey, id [16]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.find(id)
	if m != nil && m.lane.key.class == transient {
		return
	}
	// If the message was abandoned, this may be its first receipt, and the backlog has to count the message first.
	o.confirmAbandoned(id, Stored)
	l := o.useLane(laneKey{to: to, class: letters})
	defer o.leaveLane(l)
	o.budget.credit(to, l.backlog.read(id, m != nil, o.quota), time.Now())
	if l.setback.lacksRoom() {
		o.noteProgress(l)
		l.setback.endPause()
	}
}
