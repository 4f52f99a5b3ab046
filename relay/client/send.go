package client

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A Receipt reports the delivery status of a message. Read is signed by the recipient; Handed
// and Stored are unverified claims of the relay.
//
// The recipient's signature covers the sender and the ID, but not the content. A malicious
// relay can obtain it by substituting its own message under the same ID, if the receiving
// application consumes that. A substitute always has a Protection below ProtectionSealed.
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
	Read                  // consumed by the recipient's application, and signed for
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
	until     Status
	retain    bool
	idPrefix  string // the rest of the ID is random
	sealer    sealer // of a publication; nil: none
}

func sendOptionsOf(options []SendOption) (o sendOptions) {
	for _, set := range options {
		set(&o)
	}
	return o
}

// Signed sends the message signed but not encrypted (SIGNED_DATA). Relays can read it, and
// legacy clients can receive it.
func Signed() SendOption {
	return func(o *sendOptions) { o.frameType = frame.TypeSignedData }
}

// Clear sends the message neither signed nor encrypted (DATA). The content type is lost, so it
// arrives as Raw. A File cannot be sent this way.
func Clear() SendOption {
	return func(o *sendOptions) { o.frameType = frame.TypeData }
}

// Ephemeral tells the relay never to store the message. If the recipient is offline, it is
// refused with frame.CodeNotHere.
func Ephemeral() SendOption { return func(o *sendOptions) { o.ephemeral = true } }

// NoWait makes Send return with Queued as soon as the message is in the outbox, and in the
// Store if there is one. Send still blocks while the outbox is full. Afterwards the context
// has no effect, and the result goes to Trace.Settled. Messages that one goroutine sends to
// one recipient arrive in order.
func NoWait() SendOption { return func(o *sendOptions) { o.noWait = true } }

// Until makes Send, or Trace.Settled with NoWait, wait for at least the given Status: Handed
// (the default), Stored or Read. If Send waits for Stored, the relay stores the message at once
// even if the recipient is online; a message that is not sealed, only if the relay is durable.
//
// A lower Status is reported if no better one can be expected. In a legacy session that is
// Written. It is Handed if there is no further receipt for 15 s and the message either is
// unsealed, so that its recipient may never acknowledge it, or is evicted as described at
// Config.KeptMessages.
func Until(s Status) SendOption { return func(o *sendOptions) { o.until = s } }

// maxPayload is what relays accept by default (spec brep.md, "Frame").
const maxPayload = store.MaxPayload

// Send sends a message and waits for the first receipt (Handed, Stored or Read), or for the
// one requested with [Until]. If the relay refuses the message, the error is a
// [*RefusedError]. While offline, Send waits for a connection. After it returns, the content
// may be modified, although the message may still be pending (see [Client.Pending]).
//
// If ctx is done first, Send returns ctx.Err() and the message is not sent again. After this
// or any other error that occurs once the message is queued, it may or may not have arrived,
// so sending the same content again can create a duplicate. If the Client ends, Send returns
// the reason; with a Store, the message remains there and the next Client sends it.
//
// Messages to one recipient are sent in the order in which Send queued them.
func (c *Client) Send(ctx context.Context, to crypto.PublicKey, content Content, options ...SendOption) (Receipt, error) {
	if err := ctx.Err(); err != nil {
		return Receipt{}, err
	}
	o := sendOptionsOf(options)
	if o.ephemeral && o.until > Handed {
		return Receipt{}, ErrEphemeral
	}
	if o.frameType == 0 {
		c.awaitFirstLogin(ctx)
	}
	p, err := c.prepare(ctx, to, content, o)
	if err != nil {
		return Receipt{}, err
	}
	if p.until != Stored || !p.awaited {
		return c.post(ctx, p)
	}
	first := *p
	first.storeFirst, first.settled = true, make(chan struct{})
	r, err := c.post(ctx, &first)
	if isFull(err) { // but the recipient may be online to read it
		return c.post(ctx, p)
	}
	return r, err
}

// isFull reports whether the relay had no room to store a message.
func isFull(err error) bool {
	return isRefused(err, frame.CodeQuota) || isRefused(err, frame.CodeInboxFull) || isRefused(err, frame.CodeStorageFull)
}

// post puts a message into the outbox and returns when its sender wants to.
func (c *Client) post(ctx context.Context, p *pending) (Receipt, error) {
	if err := c.enqueue(ctx, p); err != nil {
		return Receipt{}, err
	}
	return c.answer(ctx, p)
}

// answer returns what the sender of a message in the outbox wants to know.
func (c *Client) answer(ctx context.Context, p *pending) (Receipt, error) {
	if !p.awaited {
		return Receipt{ID: p.frame.ID, Status: Queued}, nil
	}
	return c.await(ctx, p)
}

// prepare makes the frame, once for all times that it is sent.
func (c *Client) prepare(ctx context.Context, to crypto.PublicKey, content Content, o sendOptions) (*pending, error) {
	if content.err != nil {
		return nil, content.err
	}
	if o.retain {
		return nil, errRetainLetter
	}
	if len(content.Data) > maxPayload {
		return nil, ErrTooLarge
	}
	if err := to.Check(); err != nil {
		return nil, fmt.Errorf("client: recipient: %w", err)
	}
	f := frame.Brep{Type: o.frameType, Flags: frame.FlagReceipt, ID: randomID(), Sender: c.cfg.Identity.Public()}
	copy(f.ID[:], o.idPrefix)
	if o.ephemeral {
		f.Flags |= frame.FlagEphemeral
	}
	p := &pending{
		to: to, frame: f, made: time.Now(), until: min(max(o.until, Handed), Read),
		awaited: !o.noWait, settled: make(chan struct{}),
	}
	if err := c.protect(ctx, p, content.Content); err != nil {
		return nil, err
	}
	if len(p.frame.Payload) > maxPayload {
		return nil, ErrTooLarge
	}
	return p, nil
}

// protect fills in the frame's payload and signature, and its type if that was left open. It
// keeps the content of a sealed message, in case it has to be sealed again.
func (c *Client) protect(ctx context.Context, p *pending, content crypto.Content) error {
	serial, err := c.sealer.Protect(ctx, &p.frame, p.to, content)
	if err != nil {
		return c.cardError(p.to, err)
	}
	if p.frame.Type == frame.TypeSealed && !p.isFleeting() {
		if content.Type != crypto.FilePart { // the caller may change it
			content.Data = bytes.Clone(content.Data)
		}
		p.original = &original{to: p.to, id: p.frame.ID, made: p.made, content: content, serial: serial}
	}
	return nil
}

// enqueue waits for room, and until the message is in the Store if there is one.
func (c *Client) enqueue(ctx context.Context, p *pending) error {
	for {
		full, err := c.out.add(p)
		switch {
		case err != nil:
			return err
		case full == nil && p.number == 0:
			return nil
		case full == nil:
			err := c.record(ctx, p)
			c.out.recorded(p, err)
			return err
		}
		select {
		case <-full:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// record waits until a message is in the Store, but not for long after the end.
func (c *Client) record(ctx context.Context, p *pending) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(c.life, func() {
		t := time.AfterFunc(store.Timeout, func() { cancel(c.Err()) })
		<-ctx.Done()
		t.Stop()
	})
	defer stop()
	err := c.out.journal.Put(ctx, &store.Entry{Number: p.number, To: p.to, Made: p.made, Until: uint8(p.until), Frame: p.frame})
	if err != nil && c.life.Err() != nil && context.Cause(ctx) == c.Err() {
		return c.Err()
	}
	return err
}

// await waits for the answer to a message.
func (c *Client) await(ctx context.Context, p *pending) (Receipt, error) {
	select {
	case <-p.settled:
	case <-ctx.Done():
		c.out.failIf(p.frame.ID, func(p *pending) bool { return !p.told }, ctx.Err())
		<-p.settled
	}
	if p.err != nil {
		return Receipt{}, p.err
	}
	return p.receipt, nil
}
