// Package msg defines the values that the parts of a relay exchange: messages, their outcomes,
// notices and refusals. Package relay has an alias for each of them, so programs need not import
// this one.
package msg

import (
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// Realm, Address and ID are aliases of the types in package inbox.
type (
	Realm   = inbox.Realm
	Address = inbox.Address
	ID      = inbox.ID
)

// An Endpoint names one session among those of an address. See relay.Port.Bind.
type Endpoint [16]byte

// A Message is a message in a dialect's wire format, together with the metadata needed to
// route it.
//
// A Message and the memory it refers to are valid only during the call they are passed to.
// Both the server and dialects must copy anything they retain.
type Message struct {
	To   Address
	From Address // overwritten when a session sends or publishes, so it cannot be spoofed
	ID   ID      // zero if the message has no id

	Data []byte
	TTL  time.Duration // maximum time in the inbox; DialectLimits.InboxTTL is the default and the cap

	// Accepted is the time at which another relay first accepted the message. relay.Port.Keep stores the message with
	// this time, unless Accepted is nil or in the future. TTL always counts from the present.
	Accepted *time.Time

	// Form and Flags are defined by the dialect and stored with the message. Form tells
	// Render how Data is encoded.
	Form  uint8
	Flags uint8

	Ephemeral bool // never stored: delivered now or refused
	Retained  bool // set for Render when a topic's retained value is replayed

	// StoreFirst passes the message through the inbox even if its recipient is online, so that
	// the outcome is Stored. It has no effect without an inbox, or on an ephemeral message. See
	// also relay.Replacer.
	StoreFirst bool

	// SecondaryOnly offers the message only to the recipient's secondary sessions (see
	// relay.Observer). It is never stored.
	SecondaryOnly bool

	// Note is opaque data of the dialect. If the Outcome is Pending, it is returned in the
	// Receipt.
	Note []byte

	// Turn and After keep the order of a sender that repeats refused messages. Either may be nil. After is the Turn
	// of an earlier message to the same recipient whose Outcome was Pending. If the earlier message ends up not being
	// stored, this message is refused with Outcome.OutOfTurn, provided that the inbox supports turns. The server
	// retains Turn only if the Outcome is Pending.
	Turn, After *inbox.Turn
}

// A Status says what became of a message.
type Status uint8

// Statuses. Only Pending is followed by another one.
const (
	Refused   Status = iota // not accepted; Outcome.Code has the reason
	Delivered               // entered the queue of a live session
	Stored                  // committed to the inbox; durable if the store is
	Pending                 // being stored or forwarded; a Settler gets the final status
)

// An Outcome is the result of sending a message.
type Outcome struct {
	Status Status
	Code   Code   // why it was refused
	Reason string // the Refusal.Reason of this server's Policy, if that refused and gave one

	Screened  bool // Port.Keep refused it because of the recipient's relay.Screener
	Uncharged bool // from Port.Published: it did not count against DialectLimits.PublicationRate
	OutOfTurn bool // refused with CodeInternal only because of Message.After
	Connected bool // Stored for a recipient that has a session at a linked relay or in the cluster
}

// A Receipt tells a session what became of a message whose outcome was Pending.
type Receipt struct {
	To      Address
	ID      ID
	Flags   uint8 // as in the Message
	Note    []byte
	Outcome Outcome
}
