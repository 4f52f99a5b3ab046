package outbox

import (
	"container/list"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

// A Status is a stage of delivery.
type Status uint8

// The values are those of client.Status. The journal stores them.
const (
	Queued Status = iota
	Written
	Handed
	Stored
	Read
)

// A Receipt is the status of a message.
type Receipt struct {
	ID     [16]byte
	Status Status
}

// A Message is a frame and the state of its delivery. The caller sets the exported fields before
// Enqueue, and must not change them afterwards.
type Message struct {
	To      crypto.PublicKey
	Topic   string // or room, of a publication
	Frame   frame.Brep
	Made    time.Time
	Until   Status // the receipt to wait for
	Awaited bool   // the result goes to Await instead of Config.Settled

	Deadline   time.Time // from which it is not sent, or zero
	Keyed      bool      // another message may have the same ID; see join.go
	Transient  bool      // a control or a part of a file, whose sender does not outlive the client
	StoreFirst bool      // the relay is asked to store it, although it is Transient
	AboutGroup bool      // the client sends it by itself, and must not wait for one member
	Expendable bool      // Stored is final for it, even from a relay that is not durable
	MemoryOnly bool      // it is of no use once the client has ended, so the journal does not get it
	Original   *Original // nil if it cannot be sealed again

	outcome
	progress
}

// An outcome is what the sender of a message is told. It is guarded by Outbox.mu until settled is closed.
type outcome struct {
	first   *Message      // if it was sealed again: the message that gets the result
	item    *drain.Item   // in Config.Queue until the relay has accepted it
	settled chan struct{} // closed once status and err are set
	status  Status
	err     error
}

func newOutcome() outcome { return outcome{item: new(drain.Item), settled: make(chan struct{})} }

// progress records how far a message has come. It is guarded by Outbox.mu.
type progress struct {
	number uint64     // in the journal, or zero
	ready  bool       // it may be sent: the journal has it, or does not need it first
	late   *lateWrite // nil unless it is sent before it is written; constant once the message is added

	erased <-chan struct{} // see Journal.Erase; nil until that is called

	// A message is on trial if the lanes were too full to hold it. Enqueue then waits for its first receipt.
	onTrial bool

	// The message was sealed again while its earlier frame was in flight, so its first receipt may refer to that frame.
	followsOwnCopy bool

	lane          *lane
	place         uint64 // in the order of its lane
	stage         stage
	heldAt        *list.Element // in lane.held
	refusal       refusal
	sentAt        time.Time // when it was last passed to a connection
	transmissions int       // how many transmissions may have arrived, including an earlier client's

	best      Status    // the highest receipt
	online    bool      // a receipt has said that the recipient is connected
	safe      bool      // it is stored by a durable relay, or read
	quietAt   time.Time // when to stop expecting more than Handed; zero means never
	reported  bool      // there is a result
	rejection error     // why its recipient has not read it, according to a notice; may be nil
	changed   event     // fires when the message is recorded, is held, gets a receipt or ends
}

// Settled returns a channel that is closed when an enqueued message has a result.
func (m *Message) Settled() <-chan struct{} { return m.settled }

// IsEphemeral reports whether the message is only for recipients that are online. Publications are.
func (m *Message) IsEphemeral() bool {
	return m.Frame.Flags&frame.FlagEphemeral != 0 || m.Frame.Type == frame.TypePublish || m.Frame.Type == frame.TypeRoomSend
}

// isResealed reports whether m replaces an unreadable copy. Only then is FlagStore part of its
// frame, so that the journal records it.
func (m *Message) isResealed() bool { return m.Frame.Flags&frame.FlagStore != 0 }

func (m *Message) isSealed() bool { return m.Frame.Type == frame.TypeSealed }

// isLetter reports whether m is worth keeping for days, which means that it is neither ephemeral nor transient.
func (m *Message) isLetter() bool { return !m.IsEphemeral() && !m.Transient }

func (m *Message) isPublication() bool { return m.Topic != "" }

// AsksToStore reports whether m is sent with frame.FlagStore. durable says whether the relay is durable. A message
// that a relay stores only in memory is sent again until it is read. An unsealed message may go to a legacy client,
// which never reports a read, so only a durable relay is asked to store it.
func (m *Message) AsksToStore(durable bool) bool {
	return (m.isLetter() || m.StoreFirst) && (m.isSealed() || durable)
}

func (m *Message) laneKey() laneKey {
	key := laneKey{to: m.To, topic: m.Topic}
	switch {
	case m.Frame.Flags&frame.FlagEphemeral != 0:
		key.class = ephemeral
	case !m.isLetter():
		key.class = transient
	case m.isResealed():
		key.class = resealed
		key.topic = string(m.Frame.ID[:])
	}
	return key
}

// isAwaited reports whether a call would return the failure of m.
func (m *Message) isAwaited() bool { return (m.Awaited || m.onTrial) && !m.reported }

// hasCaller reports whether the application is waiting for the result, and can decide what to do about a refusal. It does not
// see single parts of a file.
func (m *Message) hasCaller() bool { return m.Awaited && !m.reported && !m.Transient }

// isFinal reports whether there is no better receipt to wait for.
func (m *Message) isFinal() bool {
	switch {
	case m.best == Written:
		return true
	case m.IsEphemeral():
		return m.best >= Handed
	case m.Until == Read, m.isResealed():
		// After resealing, Stored may still be about the unreadable copy.
		return m.best == Read
	}
	return m.safe || m.Expendable && m.best == Stored
}

// mayRepeat reports whether it does no harm if m is sent again after a crash: it has arrived for
// good, and its recipient drops duplicates.
func (m *Message) mayRepeat() bool {
	return m.best == Read || m.isFinal() && m.safe && m.isSealed()
}

func (m *Message) isLate(now time.Time) bool { return !m.Deadline.IsZero() && !m.Deadline.After(now) }

// end returns when m fails, and why. A letter that the relay has, and whose success is reported, outlasts its deadline:
// it may be in a handler, and otherwise the recipient will say that it was late.
func (m *Message) end() (time.Time, error) {
	expiry := m.Made.Add(RetryTime)
	if m.Deadline.IsZero() || m.Deadline.After(expiry) || m.stage == kept && m.reported {
		return expiry, ErrExpired
	}
	return m.Deadline, ErrDeadline
}

func (m *Message) isQuiet(now time.Time) bool { return !m.quietAt.IsZero() && !m.quietAt.After(now) }

// A Load is a number of messages and their size, or a limit on both.
type Load struct{ Messages, Bytes int }

// Add counts a message of the given size, or with a sign of -1 subtracts it.
func (l *Load) Add(size, sign int) {
	l.Messages += sign
	l.Bytes += sign * size
}

// fits reports whether m can be added within a limit. A single message may have any size.
func (l *Load) fits(m *Message, limit Load) bool { return l.fitsSize(m.Frame.Size(), limit) }

func (l *Load) fitsSize(size int, limit Load) bool {
	return l.Messages == 0 || l.Messages < limit.Messages && l.Bytes+size <= limit.Bytes
}
