// Package transfer sends and receives files of any size as series of sealed messages (spec
// native.md, "Content types" and "Files for an absent recipient").
//
// It knows nothing about connections or keys. A [Manager] sends through a [Courier], and is given
// incoming messages with [Manager.Take]. Package client documents the behaviour that
// applications see, and converts its public types to the ones here.
//
// The parts of a file are read in order, sealed on several goroutines, and queued in order again. One
// goroutine writes all incoming files, which are synced in the background.
package transfer

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Errors that package client documents and exports.
var (
	ErrRefused   = errors.New("client: the file was refused")
	ErrCancelled = errors.New("client: the transfer was cancelled by the other side")
	ErrStalled   = errors.New("client: the transfer has stalled")
	ErrDamaged   = errors.New("client: the file does not match its announced size or checksum")
	ErrTooMany   = errors.New("client: too many file transfers are in progress; try again in two minutes, when stalled ones give way")
	ErrDuplicate = errors.New("client: a transfer with this id is under way")
	ErrLater     = errors.New("client: left for later")

	ErrDiskFull   = errors.New("client: the recipient's disk is full")
	ErrUnwritable = errors.New("client: the recipient cannot write to its directory for files")
	ErrLimit      = errors.New("client: the file exceeds the size limits for saving")
	ErrChanged    = errors.New("client: the file was changed or became unreadable while it was being sent")
)

var (
	// ErrBusy is returned by Take if too many messages wait to be processed.
	ErrBusy = errors.New("client: no room for the message because too many file parts are waiting")

	// ErrStopped is returned by Send if the Manager's context is done.
	ErrStopped = errors.New("client: file transfers have stopped")
)

// A Courier sends messages. It must be safe for concurrent use.
type Courier interface {
	// SendPart seals and queues a part of a file. It blocks while the queue is full.
	SendPart(ctx context.Context, to crypto.PublicKey, part crypto.Content, o PartOptions) (Sent, error)

	// SendControl is like SendPart for a control message. It never needs a card lookup.
	SendControl(ctx context.Context, to Peer, control crypto.Content) (Sent, error)

	// SendDiscarded tells a sender, who may have left, that its file was deleted unread.
	SendDiscarded(to Peer, transfer [16]byte)

	// IsLegacyRecipient reports whether an error of SendPart means that the recipient cannot read controls either.
	IsLegacyRecipient(error) bool
}

// PartOptions say how a part is sent.
type PartOptions struct {
	IDPrefix   []byte // the start of the message's ID; the rest is random
	Until      Receipt
	Quiet      bool // it causes no push
	StoreFirst bool // have the relay store it even if the recipient is online

	// After, if not nil, is closed when it is this part's turn. SendPart seals the part at once,
	// but neither queues it nor returns before then.
	After <-chan struct{}
}

// A Receipt is a stage of delivery that a sender can wait for.
type Receipt uint8

// Receipts, as in package client.
const (
	Handed Receipt = iota
	Stored
	Read
)

// Sent is a message that has been queued.
type Sent interface {
	// Wait waits for the requested receipt, and returns ErrStalled if it will not come. If ctx is
	// done first, it withdraws the message. If the relay refused it, refusal has the reason.
	Wait(ctx context.Context) (refusal frame.Code, err error)

	// Settled returns a channel that is closed when Wait would not block.
	Settled() <-chan struct{}

	// Flush waits briefly for the relay to get the message, if there is a connection.
	Flush()
}

// A Peer is the session at the other end of an exchange.
type Peer struct {
	Key       crypto.PublicKey
	Secondary bool // it is reached by replies (spec native.md, "Secondary sessions")
}

// A Session is the connection on which a message has arrived.
type Session interface {
	AckWithToken(*frame.Brep, crypto.ReceiptToken) // deletes a message at the relay
	Skip(*frame.Brep)                              // leaves it there until the next login
	Close() error                                  // causes a new login
}

// A Message is an incoming message. The relay keeps it until it is acknowledged.
type Message struct {
	Session Session
	Header  frame.Brep          // its frame, without the payload
	Token   crypto.ReceiptToken // zero if it has none
	Time    time.Time           // see client.Letter
}

func (m *Message) sender() Peer { return Peer{m.Header.Sender, m.Header.FromSecondary()} }
func (m *Message) ack()         { m.Session.AckWithToken(&m.Header, m.Token) }
func (m *Message) skip()        { m.Session.Skip(&m.Header) }

// isStored reports whether the sender had the relay store the message, and so may have left.
func (m *Message) isStored() bool { return m.Header.Flags&frame.FlagStore != 0 }

// discard acknowledges the message without confirming that it was read.
func (m *Message) discard() {
	unsigned := m.Header
	unsigned.Flags &^= frame.FlagReceipt
	m.Session.AckWithToken(&unsigned, crypto.ReceiptToken{})
}

// A key identifies a transfer. It includes the peer, so that nobody else can affect it.
type key struct {
	peer crypto.PublicKey
	id   [16]byte
}

// A Manager runs a client's transfers in both directions. It is safe for concurrent use.
type Manager struct {
	out *sender
	in  *receiver
	run [4]byte // see NewID
}

// New returns a Manager that works until ctx is done. All fields of the policy except Known
// must be set.
func New(ctx context.Context, courier Courier, policy Policy, logger *slog.Logger) *Manager {
	m := &Manager{out: newSender(ctx, courier), in: newReceiver(ctx, courier, policy, logger)}
	_, _ = rand.Read(m.run[:]) // never fails
	return m
}

// Restore loads the completed transfers from a store, and records later ones there. It must be
// called before Run, if at all.
func (m *Manager) Restore(ctx context.Context, s *store.Store) error {
	return m.in.history.restore(ctx, s)
}

// Run receives files. It returns when the Manager's context is done and its goroutines have ended.
func (m *Manager) Run() { m.in.run() }

// Take handles a message of type crypto.FilePart or crypto.FileControl, without blocking. Unless
// it returns an error, the Manager acknowledges or skips the message.
func (m *Manager) Take(msg *Message, content crypto.Content) error {
	if content.Type == crypto.FilePart {
		part, err := filepart.ParsePart(content.Data)
		if err != nil {
			return err
		}
		return m.in.jobs.tryPost(len(part.Data), func() { m.in.handlePart(msg, &part) })
	}
	control, err := filepart.ParseControl(content.Data)
	if err != nil {
		return err
	}
	k := key{msg.Header.Sender, control.Transfer}
	if f := m.out.lookup(k); f != nil {
		f.update(&control)
	} else if control.Op == filepart.Have {
		m.takeReason(key{k.peer, inverted(k.id)}, reason(control.Have))
	}
	if control.Op != filepart.Cancel {
		msg.ack()
		return nil
	}
	return m.in.jobs.tryPost(0, func() { // The cancel is handled after the parts that came before it.
		m.in.handleCancel(k)
		msg.ack() // only now, or an exit could leave those parts at the relay
	})
}

// takeReason notes why the peer is about to cancel a transfer, if there is one with this key.
func (m *Manager) takeReason(k key, why reason) {
	if f := m.out.lookup(k); f != nil {
		f.setReason(why)
	} else if why == reasonChanged {
		_ = m.in.jobs.tryPost(0, func() { // the cancel works without it
			if d := m.in.active[k]; d != nil {
				d.reason = why
			}
		})
	}
}

// Cancel refuses an incoming transfer or offer, asynchronously.
func (m *Manager) Cancel(from crypto.PublicKey, transfer [16]byte) {
	m.in.jobs.post(0, func() {
		if t := m.in.active[key{from, transfer}]; t != nil {
			m.in.fail(t, ErrRefused)
		}
	})
}

// Send sends a file, whose Source must be valid and have a Transfer ID. If mayStore is set and
// the receiver does not answer, it leaves the file at the relay and returns stored.
func (m *Manager) Send(ctx context.Context, to crypto.PublicKey, f Source, mayStore bool) (stored bool, err error) {
	return m.out.send(ctx, to, f, mayStore)
}

// IsSending reports whether a call of Send is working on a transfer.
func (m *Manager) IsSending(to crypto.PublicKey, transfer [16]byte) bool {
	return m.out.lookup(key{to, transfer}) != nil
}

// Reconnected tells the outgoing transfers of a secondary session that replies may have been lost.
func (m *Manager) Reconnected() { m.out.reconnected() }

// refusalBackoff is how long to wait after the relay has temporarily refused a message.
var refusalBackoff = retry.Backoff{Min: time.Second, Max: time.Minute, Jitter: retry.NoJitter}

// isTemporary reports whether a message that was refused may be accepted later.
func isTemporary(refusal frame.Code) bool {
	return refusal == frame.CodeRateLimited || refusal == frame.CodeOverloaded || isFull(refusal)
}

// isFull reports whether the relay had no room to store a message.
func isFull(refusal frame.Code) bool {
	return refusal == frame.CodeQuota || refusal == frame.CodeInboxFull || refusal == frame.CodeStorageFull
}
