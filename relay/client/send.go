package client

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A Receipt reports the delivery status of a message. Read is proven by the recipient; Handed
// and Stored are unverified claims of the relay.
//
// The recipient's proof covers the sender and the ID, but not the content. For a message that is not sealed, a
// malicious relay can obtain the proof by substituting its own message under the same ID.
type Receipt struct {
	ID     [16]byte // the message's ID, which the recipient sees as Letter.ID
	Status Status
}

// A Status is a stage in the delivery of a message. Higher values are later stages.
type Status uint8

const (
	Queued  Status = iota // in the Client's outbox, without a receipt yet; see NoWait
	Written               // passed to the connection of a legacy session, which has no receipts
	Handed                // queued by the relay for the recipient's connection
	Stored                // in the recipient's inbox at the relay
	Read                  // consumed by the recipient's application, as proven by the recipient
)

// String returns "queued", "written", "handed", "stored" or "read".
func (s Status) String() string {
	switch s {
	case Written:
		return "written"
	case Handed:
		return "handed"
	case Stored:
		return "stored"
	case Read:
		return "read"
	}
	return "queued"
}

// A SendOption changes how one message is sent.
type SendOption func(*sendOptions)

type sendOptions struct {
	frameType frame.Type // zero: sealed
	ephemeral bool
	noWait    bool
	quiet     bool
	until     Status
	retain    bool
	idPrefix  string // the rest of the ID is random
	sealer    sealer // sealer seals a publication. It may be nil.
	deadline  time.Time
	key       string
	err       error // an option is invalid

	aboutGroup bool
	expendable bool
}

// needsSealing reports whether there are options that only a sealed letter can have.
func (o *sendOptions) needsSealing() bool { return o.err != nil || o.key != "" || !o.deadline.IsZero() }

const maxKeyBytes = 1024

var (
	errInvalidKey   = errors.New("client: invalid idempotency key: it must have 1 to 1,024 bytes")
	errNeedsSealing = errors.New("client: Deadline and IdempotencyKey are only for sealed letters, " +
		"not for publications, Signed, Clear or a recipient in Config.Contacts")
)

func sendOptionsOf(options []SendOption) (o sendOptions) {
	for _, set := range options {
		set(&o)
	}
	return o
}

// Signed sends the message signed but not encrypted (SIGNED_DATA). Relays can read it, and
// legacy clients can receive it. Raw content is refused as [crypto.SignContent] describes.
func Signed() SendOption {
	return func(o *sendOptions) { o.frameType = frame.TypeSignedData }
}

// Clear sends the message neither signed nor encrypted (DATA). The content type is lost, so it
// arrives as Raw. A File cannot be sent this way.
func Clear() SendOption {
	return func(o *sendOptions) { o.frameType = frame.TypeData }
}

// Ephemeral tells the relay never to store the message. If the recipient is offline, the message is refused with
// frame.CodeNotHere. An ephemeral message may overtake stored letters.
func Ephemeral() SendOption { return func(o *sendOptions) { o.ephemeral = true } }

// Quiet tells the relay not to send a push notification for the message. The mark is part of its ID.
func Quiet() SendOption { return func(o *sendOptions) { o.quiet = true } }

// IdempotencyKey lets a sealed letter be sent again, even after a crash, without being handled twice. Its ID is derived from
// the sender's identity, the recipient and key, which has 1 to 1,024 bytes and is not sent. [Quiet] changes the ID too.
//
// If a letter with that ID is pending, the repeat joins it, and Trace.Settled reports only that one. Otherwise the recipient
// drops the repeat, for as long as it remembers the ID (see Config.Remembered). So the first content and deadline win, and the
// repeat succeeds or fails like the first. Once the recipient has discarded it or found it late, only a new key makes it run.
func IdempotencyKey(key string) SendOption {
	return func(o *sendOptions) {
		if key == "" || len(key) > maxKeyBytes {
			o.err = errInvalidKey
		}
		o.key = key
	}
}

// NoWait makes Send return with Queued as soon as the message is in the outbox, and in the Store if there is one.
// Send still blocks while the outbox is full or the recipient is behind. Afterwards the context has no effect, and
// the result goes to Trace.Settled. Messages that one goroutine sends to one recipient arrive in order. While the
// relay fails or the recipient's inbox is full, the messages are sent again (see Config.RetryTimeout). A message that
// fails permanently is dropped, but later messages are still sent, so leave NoWait out if a gap would matter.
func NoWait() SendOption { return func(o *sendOptions) { o.noWait = true } }

// Until makes Send, or Trace.Settled with NoWait, wait for at least the given Status. By default they wait for the first
// receipt, which is Stored, since the relay stores a letter before it delivers it. So only Until(Read) makes a difference.
//
// A lower Status is reported if no better one can be expected. In a legacy session, the Status is Written. For a
// recipient that uses MERK-BREP, it is at most Stored.
//
// The Status is Handed instead of Stored in three cases: the relay has no inbox; the relay has passed the letter to
// another relay whose inbox is in memory; or the relay's own inbox is in memory and the letter is not sealed.
//
// The Status is Handed instead of Read if no further receipt arrives for 15 s, and the Client then forgets the letter
// as described at Config.KeptMessages.
func Until(s Status) SendOption { return func(o *sendOptions) { o.until = s } }

// maxPayload is what relays accept by default (spec brep.md, "Frame").
const maxPayload = store.MaxPayload

// Send sends a message and waits until the relay has stored it, or for the receipt
// requested with [Until]. If the relay refuses the message, the error is a
// [*RefusedError]. While offline, Send waits for a connection. After it returns, the content
// may be modified, although the message may still be pending (see [Client.Pending]).
//
// If ctx is done first, Send returns ctx.Err(), and the message is not sent again. If the message was waiting for
// room, the error wraps both ctx.Err() and the relay's refusal. After this or any other error that occurs once the
// message is queued, it may or may not have arrived, so sending the same content again can create a duplicate. If the
// Client ends, Send returns the reason. With a Store, a queued message remains there and the next Client sends it. A Receipt
// with an ID, beside that error, shows that the message was queued.
//
// While the Client is connected to a durable relay, a Send that waits for Stored usually does not write its letter to the
// Store. It writes the letter only if the receipt takes more than 100 ms, if the connection ends, or if a later letter to
// the same recipient is written. Unless the letter is Stored or Read, Send returns nil or ErrClosed only after that
// write. A crash during Send may therefore lose the letter. To repeat the call safely, use an [IdempotencyKey].
//
// Messages to one recipient are sent in the order in which Send queued them. While that recipient
// is connected but falling behind, Send waits before it queues more, which delays no other
// recipient. The relay's quota is an error only if the recipient is absent, or has acknowledged
// nothing for 10 s. While an earlier letter waits for room, Send waits behind it, and fails with [ErrQuota] after two
// minutes without progress, unless Config.Durable is set.
//
// In a handler or the body of a [Client.Messages] loop, that wait delays all other senders. There it is
// limited to 2 s in all for one recipient, or less while several are slow, plus 5 ms for each letter that the
// recipient reads. After that, a message that the relay has no room for fails with an error that wraps the
// *RefusedError. A service should log it and continue. Until a handler returns, the limit also applies to other
// goroutines that send with its context. To wait without a limit, send from another goroutine with another context.
// The wait for Until(Read) is limited only by ctx.
func (c *Client) Send(ctx context.Context, to crypto.PublicKey, content Content, options ...SendOption) (Receipt, error) {
	if !c.work.Sends.Enter() {
		return Receipt{}, ErrClosed
	}
	defer c.work.Sends.Leave()
	o := sendOptionsOf(options)
	if !o.noWait {
		return c.sender.send(ctx, to, content, o)
	}
	var receipt Receipt
	err := c.sender.retrying(ctx, func() (err error) {
		receipt, err = c.sender.send(ctx, to, content, o)
		return err
	})
	return receipt, err
}
