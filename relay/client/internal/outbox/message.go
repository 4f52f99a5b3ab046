package outbox

import (
	"container/list"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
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
	To crypto.PublicKey
	// Topic is the topic or the room of a publication.
	Topic string
	Frame frame.Brep
	Made  time.Time
	// Until is the receipt to wait for.
	Until Status
	// Awaited is set if the result goes to Await instead of Config.Settled.
	Awaited bool

	// Deadline is the time from which the message is no longer sent. Zero means that it has no deadline.
	Deadline time.Time
	// Keyed is set if another message may have the same ID; see join.go.
	Keyed bool
	// Transient marks a control or a part of a file. What sends such a message ends when the client ends.
	Transient bool
	// StoreFirst asks the relay to store the message, although it is Transient.
	StoreFirst bool
	// AboutGroup marks a letter that the client itself sends to a group's members. It must not wait for any one member.
	AboutGroup bool
	// Expendable makes Stored the final receipt, even from a relay that is not durable.
	Expendable bool
	// MemoryOnly keeps the message out of the journal, because it is of no use once the client has ended.
	MemoryOnly bool
	// Original is nil if the message cannot be sealed again.
	Original *Original

	outcome
	progress
}

// An outcome is what the sender of a message is told. It is guarded by Outbox.mu until settled is closed.
type outcome struct {
	// first is set if the message was sealed again. It is the message that the sender knows, and that gets the result.
	first *Message
	// item stands for the message in Config.Queue until the relay has accepted the message.
	item *drain.Item
	// settled is closed once status and err are set.
	settled chan struct{}
	status  Status
	err     error
}

func newOutcome() outcome { return outcome{item: new(drain.Item), settled: make(chan struct{})} }

// progress records how far a message has come. It is guarded by Outbox.mu.
type progress struct {
	// number is the message's number in the journal, or zero if it has none.
	number uint64
	// ready is set once the message may be sent, because it is in the journal or need not be written first.
	ready bool
	// late is nil unless the message is sent before it is written. It does not change once the message has been added.
	late *lateWrite

	// erased is the result of Journal.Erase, and nil until that is called.
	erased <-chan struct{}

	// A message is on trial if the lanes were too full to hold it. Enqueue then waits for its first receipt.
	onTrial bool

	// The message was sealed again while its earlier frame was in flight, so its first receipt may refer to that frame.
	followsOwnCopy bool

	lane *lane
	// place is the message's position in the order of its lane.
	place uint64
	stage stage
	// heldAt is the message's element in lane.held, while the message is held.
	heldAt  *list.Element
	refusal refusal
	// sentAt is when the message was last passed to a connection.
	sentAt time.Time
	// transmissions counts the transmissions that may have arrived, including one by an earlier client.
	transmissions int

	// best is the highest receipt so far.
	best Status
	// online is set if a receipt has said that the recipient is connected.
	online bool
	// safe is set once a durable relay has stored the message, or its recipient has read it.
	safe bool
	// quietAt is when to stop expecting a better receipt than Handed. Zero means never.
	quietAt time.Time
	// reported is set once the message has a result.
	reported bool
	// rejection is set if the recipient has sent a notice that says why it has not read the message.
	rejection error
	// changed fires when the message is recorded, is held, gets a receipt or ends.
	changed chans.Event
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

// hasCaller reports whether the application is waiting for the result, and can decide what to do about a refusal. That is
// never so for a part of a file, since the application sees only the result of the whole file.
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

// end returns when m fails, and why. A letter does not fail at its deadline if the relay has it and its success has been
// reported. A handler may be working on the letter, and otherwise the recipient will say that it was late.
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
