package outbox

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
)

const (
	// patience is how long senders wait for a recipient that acknowledges nothing. After that, the
	// relay's quota decides.
	patience = 10 * time.Second

	// probeInterval is the silence after which one letter is let through, for the news in its receipt.
	probeInterval = 3 * time.Second

	minSweep = 1024 // lanes

	// DefaultQuotaMessages applies at a relay that does not tell its quota.
	DefaultQuotaMessages = 1000
)

var (
	// defaultQuota is what a relay stores from one sender for one recipient, unless it says otherwise.
	defaultQuota = Load{Messages: DefaultQuotaMessages, Bytes: 32 << 20}

	// readerWindow keeps a reading recipient busy, since its relay delivers no more at a time. It leaves
	// the rest of the inbox to other senders, and the rest of the quota to this one after a restart.
	readerWindow = Load{Messages: 256, Bytes: 8 << 20}

	// backlogWindow applies while the recipient has a backlog, so that hundreds of senders fit its inbox.
	backlogWindow = Load{Messages: 16, Bytes: 256 << 10}
)

// A laneKey names the messages that must stay in order when one of them is sent again.
type laneKey struct {
	to      crypto.PublicKey
	topic   string
	unpaced bool // they are not flow controlled, so the lane matters only in an outage

	resealed bool // durable ones can be held for days, which must not stop controls
}

// A lane tracks the letters that one recipient has not read, so that their senders wait before the
// relay would refuse them (spec native.md, "Flow control"). It is guarded by Outbox.mu.
type lane struct {
	unread []unreadLetter // oldest first
	load   Load           // of unread
	count  uint64         // of all letters so far
	users  int            // messages in the Outbox that refer to the lane

	present  bool      // the recipient has been connected since the lane was last idle
	reading  bool      // and acknowledges messages
	backlog  bool      // the newest letter had to be stored
	readAt   time.Time // when the recipient last acknowledged one
	progress time.Time // the same, or when patience began anew
	admitted time.Time // when the newest letter was added
	probeAt  time.Time // when one letter may exceed the window

	// See retry.go.
	crowded  bool // a letter was refused
	inFlight int
	held     []*Message // oldest first
	retryAt  time.Time

	// See durable.go.
	durable   bool
	wantsRoom error // why a letter was refused that has not been accepted since, or nil
	wasFull   bool  // the recipient's inbox was full, and it has not caught up
	nearQuota bool
	hasOlder  bool // the inbox may have letters of this sender that the lane has not counted
	untried   bool // no letter was accepted on this connection, so the relay may repeat a refusal that it remembers
	isWaiting bool // Config.Waiting has been told

	// See outage.go.
	outage retry.Outage
	streak int // messages accepted since the last failure

	lastSent, lastAccepted, lastStored uint64 // places of messages, on this connection
}

type unreadLetter struct {
	id   [16]byte
	size int
}

// isWorthWaiting reports whether the recipient can be expected to make room.
func (l *lane) isWorthWaiting(now time.Time) bool {
	return l.present && now.Sub(l.progress) < patience
}

// wait returns how long m has to wait unless something changes, or zero. Only letters from a handler
// may use the end of the quota, so two handlers that answer each other never both wait.
func (l *lane) wait(m *Message, quota Load, fromHandler bool, now time.Time) time.Duration {
	limit := quota
	if !fromHandler {
		limit = Load{quota.Messages - 1 - quota.Messages/64, quota.Bytes - quota.Bytes/8}
		if l.reading && !m.durable {
			window := readerWindow
			if l.backlog {
				window = backlogWindow
			}
			limit = Load{min(limit.Messages, window.Messages), min(limit.Bytes, window.Bytes)}
		}
	}
	switch {
	case l.wantsRoom != nil:
		return patience
	case l.outage.Ongoing() && l.load.fits(m, quota): // senders go on, as if the client were offline
		return 0
	case len(l.held) > 0:
		return patience
	case !m.isFlowControlled(), m.durable && !l.reading:
		return 0
	case l.load.fits(m, limit), !l.isWorthWaiting(now):
		return 0
	}
	return max(0, min(l.probeAt.Sub(now), patience-now.Sub(l.progress)))
}

// heard records what the relay says of the recipient.
func (l *lane) heard(reading bool, now time.Time) {
	l.present = true
	if reading {
		l.reading, l.readAt, l.progress, l.probeAt = true, now, now, now.Add(probeInterval)
	}
}

// accepted records that the relay has taken a letter. After a silence, its receipt would have said
// that the recipient is reading. Only a sealed letter is sure to have a recipient that acknowledges.
func (l *lane) accepted(m *Message, s Status, now time.Time) {
	l.present = l.present || s == Handed && m.Frame.Type == frame.TypeSealed
	l.backlog = s == Stored && !m.StoreFirst
	l.reading = l.reading && now.Sub(l.readAt) < probeInterval
	l.lastAccepted = max(l.lastAccepted, m.place)
	l.streak++
	l.untried = false
	l.wantsRoom = nil
	l.isWaiting = l.isWaiting && l.wasFull
	l.endOutage()
	m.refusal = nil
	m.lastAttempt = false
}

// drop forgets the unread letters from index i up to j.
func (l *lane) drop(i, j int) {
	for _, u := range l.unread[i:j] {
		l.load.Add(u.size, -1)
	}
	if i == 0 {
		l.unread = l.unread[j:]
	} else {
		l.unread = slices.Delete(l.unread, i, j)
	}
}

func (l *lane) index(id [16]byte) int {
	return slices.IndexFunc(l.unread, func(u unreadLetter) bool { return u.id == id })
}

// lanes holds a lane for each recipient with unread letters. It is guarded by Outbox.mu.
type lanes struct {
	durable bool // Config.Durable
	quota   Load
	to      map[laneKey]*lane
	sweepAt int // the number of lanes at which idle ones are forgotten
}

// add counts m as unread.
func (ls *lanes) add(m *Message, now time.Time) {
	key, ok := m.laneKey()
	if !ok {
		return
	}
	l := ls.to[key]
	if l == nil {
		ls.sweep(now)
		l = &lane{durable: m.durable}
		ls.to[key] = l
	}
	if l.isIdle(now) {
		l.present, l.reading, l.crowded, l.progress = false, false, false, now
	}
	if len(l.unread) > 2*ls.quota.Messages { // a legacy recipient never acknowledges
		l.drop(0, 1)
	}
	l.unread = append(l.unread, unreadLetter{m.Frame.ID, m.Frame.Size()})
	l.load.Add(m.Frame.Size(), 1)
	l.count++
	l.users++
	l.admitted, l.probeAt = now, now.Add(probeInterval)
	m.lane, m.place = l, l.count
}

func (l *lane) isIdle(now time.Time) bool {
	return len(l.held) == 0 && now.Sub(l.admitted) > patience && now.Sub(l.progress) > patience
}

func (ls *lanes) sweep(now time.Time) {
	if len(ls.to) < max(ls.sweepAt, minSweep) {
		return
	}
	for to, l := range ls.to {
		if l.users == 0 && l.isIdle(now) {
			delete(ls.to, to)
		}
	}
	ls.sweepAt = 2 * len(ls.to)
}

// read records that a recipient has consumed a letter. It has then passed the earlier ones too,
// whose receipts may have been lost. It returns the letters that are no longer unread.
func (ls *lanes) read(to crypto.PublicKey, id [16]byte, now time.Time) Load {
	key := laneKey{to: to}
	l := ls.to[key]
	if l == nil && ls.durable && len(ls.to) < minSweep {
		l = &lane{durable: true} // to remember that the letter was another run's
		ls.to[key] = l
	}
	if l == nil {
		return Load{}
	}
	before := l.load
	l.heard(true, now)
	if !l.outage.Ongoing() {
		l.retryAt = now
	}
	i := l.index(id)
	l.hasOlder = l.durable && i < 0
	if i >= 0 {
		l.drop(0, i+1)
		l.watchCatchUp(ls.quota)
	}
	l.watchQuota(ls.quota)
	ls.removeIfEmpty(key, l)
	return Load{before.Messages - l.load.Messages, before.Bytes - l.load.Bytes}
}

// leave records that m has left the Outbox. A flow-controlled letter still counts until it is read or withdrawn.
func (ls *lanes) leave(m *Message) {
	l := m.lane
	if l == nil {
		return
	}
	l.users--
	if m.refusal != nil {
		l.wantsRoom = nil
	}
	if l.users == 0 {
		l.endOutage()
	}
	if !m.isFlowControlled() {
		ls.withdraw(m)
	} else if l.durable {
		ls.removeIfEmpty(laneKey{to: m.To}, l)
	}
}

// withdraw forgets a letter that has failed.
func (ls *lanes) withdraw(m *Message) {
	if l := m.lane; l != nil {
		if i := l.index(m.Frame.ID); i >= 0 {
			l.drop(i, i+1)
		}
		key, _ := m.laneKey()
		ls.removeIfEmpty(key, l)
	}
}

// removeIfEmpty spares a lane with a durable message. One that was overtaken may seem to have been read, and is still sent.
func (ls *lanes) removeIfEmpty(to laneKey, l *lane) {
	if len(l.unread) == 0 && ls.to[to] == l && (!l.durable || l.users == 0 && !l.hasOlder) {
		delete(ls.to, to)
	}
}

// reconnected gives the recipients time to reconnect too. A probe is due, because read receipts may
// have been lost.
func (ls *lanes) reconnected(now time.Time) {
	for _, l := range ls.to {
		l.progress, l.probeAt = now, now
	}
}
