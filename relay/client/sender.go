package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A sender seals messages and puts them into the outbox. It is safe for concurrent use.
type sender struct {
	cfg    *Config
	mode   mode.Mode
	life   context.Context
	out    *outbox.Outbox
	sealer *e2ee.Sealer
	skew   *connection.Skew

	directory *cards.Directory
	requests  *request.Table
	attempted <-chan struct{} // attempted is closed when the first login has succeeded or failed.
}

// send implements Client.Send.
func (s *sender) send(ctx context.Context, to crypto.PublicKey, content Content, o sendOptions) (Receipt, error) {
	m, err := s.prepare(ctx, to, content, o)
	if err != nil {
		return Receipt{}, err
	}
	return s.post(ctx, m)
}

// ask implements extension.Parts.Ask.
func (s *sender) ask(ctx context.Context, to crypto.PublicKey, data []byte, deadline time.Time) (mayHaveArrived bool, err error) {
	m, err := s.prepare(ctx, to, Raw(data), sendOptionsOf([]SendOption{Deadline(deadline), Until(Read)}))
	if err != nil {
		return false, err
	}
	m.MemoryOnly = true
	_, err = s.post(ctx, m)
	return s.out.MayHaveArrived(m, err), err
}

// retrying repeats an attempt to queue a letter while the relay fails to look up the recipient's card. An error of the Store
// goes to the caller, since the letter may have been written all the same.
func (s *sender) retrying(ctx context.Context, attempt func() error) error {
	policy := s.cfg.queuedRetryPolicy()
	policy.IsTemporary = func(err error) bool { return isTemporary(err) && !errors.Is(err, store.ErrFailed) }
	return policy.Do(ctx, new(retry.Outage), s.life.Done(), attempt)
}

func (s *sender) post(ctx context.Context, m *outbox.Message) (Receipt, error) {
	if err := s.out.Enqueue(ctx, m); err != nil {
		return Receipt{}, err
	}
	return awaitReceipt(ctx, s.out, m)
}

// prepare checks a message and builds its frame, which is reused for every resend.
func (s *sender) prepare(ctx context.Context, to crypto.PublicKey, content Content, o sendOptions) (*outbox.Message, error) {
	if err := cmp.Or(ctx.Err(), s.checkOptions(to, &o)); err != nil {
		return nil, err
	}
	if o.frameType == 0 {
		s.awaitFirstLogin(ctx)
	}
	if content.err != nil {
		return nil, content.err
	}
	if err := s.checkSize(ctx, to, o, len(content.Data)); err != nil {
		return nil, err
	}
	if err := s.sealer.Contacts.CheckKey(to); err != nil {
		return nil, fmt.Errorf("client: recipient: %w", err)
	}
	f := frame.Brep{Type: o.frameType, Flags: frame.FlagReceipt, ID: newMessageID(o.idPrefix, o.quiet), Sender: s.cfg.Identity.Public()}
	if o.key != "" {
		derived := wire.ClearGroupMarker(s.cfg.Identity.LetterID(to, o.key))
		f.ID = wire.MarkSealed(wire.MarkQuiet(derived, o.quiet))
	}
	if o.ephemeral {
		f.Flags |= frame.FlagEphemeral
	}
	m := &outbox.Message{To: to, Frame: f, Made: time.Now(), Until: outbox.Status(min(max(o.until, Handed), Read)), Awaited: !o.noWait}
	m.Deadline = o.deadline
	m.Keyed = o.key != ""
	m.AboutGroup = o.aboutGroup
	m.Expendable = o.expendable
	if err := s.protect(ctx, m, content.Content); err != nil {
		return nil, err
	}
	if err := s.checkSize(ctx, to, o, len(m.Frame.Payload)); err != nil {
		return nil, err
	}
	if m.Until == outbox.Read && m.Frame.Type != frame.TypeSealed && s.directory.IsKnownLegacy(ctx, to) {
		m.Until = outbox.Stored // A legacy recipient never confirms that it has read a message.
	}
	return m, nil
}

func (s *sender) checkOptions(to crypto.PublicKey, o *sendOptions) error {
	switch {
	case o.err != nil:
		return o.err
	case o.ephemeral && o.until > Handed:
		return ErrEphemeral
	case o.retain:
		return errRetainLetter
	case !o.needsSealing():
		return nil
	}
	if _, manual := s.sealer.ManualKey(to); manual || o.frameType != 0 {
		return errNeedsSealing
	}
	if inbound.IsLate(o.deadline, time.Now()) {
		return ErrDeadline
	}
	return nil
}

// checkSize lets only the messages that MERK-BREP clients can read exceed maxPayload, since those
// clients know no files in parts, and only if the relay says that it accepts them.
func (s *sender) checkSize(ctx context.Context, to crypto.PublicKey, o sendOptions, size int) error {
	if size <= maxPayload {
		return nil
	}
	if _, manual := s.sealer.ManualKey(to); o.frameType == 0 && !manual || !s.requests.Online() {
		return ErrTooLarge
	}
	if caps, err := s.requests.Capabilities(ctx); err != nil || size > caps.Limits.MessageBytes {
		return cmp.Or(ctx.Err(), ErrTooLarge)
	}
	return nil
}

// awaitFirstLogin gives a Client that was started offline the time to log in, so that its first
// messages are sealed to their recipients' current cards.
func (s *sender) awaitFirstLogin(ctx context.Context) {
	select {
	case <-s.attempted:
	case <-ctx.Done():
	case <-s.life.Done():
	}
}

// protect fills in the frame's payload and signature, and its type if that was left open. It
// keeps the content of a sealed message, in case it has to be sealed again.
func (s *sender) protect(ctx context.Context, m *outbox.Message, content crypto.Content) (err error) {
	if !m.Deadline.IsZero() {
		content, err = wrapDeadline(content, m.Deadline)
		if err != nil {
			return err
		}
		var cancel context.CancelFunc
		// Looking up a card waits for a connection, and must not outlast the deadline.
		ctx, cancel = context.WithDeadlineCause(ctx, m.Deadline, ErrDeadline)
		defer cancel()
	}
	serial, err := s.sealer.Protect(ctx, &m.Frame, m.To, content, !m.AboutGroup)
	if err != nil && context.Cause(ctx) == ErrDeadline {
		return ErrDeadline
	}
	if err != nil {
		return cardError(m.To, err, s.skew)
	}
	if m.Frame.Type != frame.TypeSealed {
		m.Frame.ID = wire.UnmarkSealed(m.Frame.ID) // The signatures of the other types do not cover the ID.
	} else if !m.IsEphemeral() {
		if content.Type != crypto.FilePart { // The caller may change the data later.
			content.Data = bytes.Clone(content.Data)
		}
		m.Original = &outbox.Original{To: m.To, ID: m.Frame.ID, Made: m.Made, Deadline: m.Deadline, Content: content, Serial: serial}
	}
	return nil
}

// reseal sends a message again under its ID, sealed to a newer card.
func (s *sender) reseal(ctx context.Context, o *outbox.Original, card *crypto.Card) error {
	again := *o
	again.Serial, again.Resealed = card.Serial(), true
	f := frame.Brep{Flags: frame.FlagReceipt | frame.FlagStore, ID: o.ID, Sender: s.cfg.Identity.Public()}
	if err := s.sealer.SealToCard(&f, card, o.Content); err != nil {
		return err
	}
	m := &outbox.Message{To: o.To, Frame: f, Made: o.Made, Original: &again, Transient: o.Content.Type == crypto.FilePart}
	m.Deadline = o.Deadline
	if err := s.out.Replace(ctx, m); err != nil {
		s.cfg.Trace.StoreFailed(err)
	}
	return nil
}

// isControl reports whether a content type is one in which a Client answers another's messages.
func isControl(t crypto.ContentType) bool { return t == crypto.FileControl || t == noticeType }

func senderOf(f *frame.Brep) transfer.Peer {
	return transfer.Peer{Key: f.Sender, Secondary: f.FromSecondary()}
}

func randomID() (id [16]byte) {
	_, _ = rand.Read(id[:]) // Read never fails.
	return id
}

// newMessageID returns the ID of a sealed message, which begins with prefix.
func newMessageID(prefix string, quiet bool) [16]byte {
	id := wire.ClearGroupMarker(randomID())
	if quiet && prefix != "" { // So few bytes are left that random ones could repeat.
		binary.BigEndian.PutUint64(id[1:], idCounterStart+idCounter.Add(1))
	}
	copy(id[:], prefix)
	return wire.MarkSealed(wire.MarkQuiet(id, quiet))
}

var (
	idCounter      atomic.Uint64
	idCounterStart = mathrand.Uint64()
)

// sendControl queues a file control or a notice. It is sealed to the key derived from the
// recipient's identity, because the session that needs it may have no card keys.
func (s *sender) sendControl(ctx context.Context, to transfer.Peer, id [16]byte, content crypto.Content) (*outbox.Message, error) {
	f := frame.Brep{Flags: frame.FlagReceipt, ID: wire.MarkSealed(wire.MarkQuiet(id, true)), Sender: s.cfg.Identity.Public()}
	if to.Secondary {
		f.Flags |= frame.FlagsReply
	}
	if err := s.sealer.SealToIdentity(&f, to.Key, content); err != nil {
		return nil, err
	}
	m := &outbox.Message{To: to.Key, Frame: f, Made: time.Now(), Until: outbox.Handed, Awaited: true, Transient: true}
	// A worker may have no Store from which to send the message again, so the relay is asked to store it first.
	m.StoreFirst = s.mode.IsWorker() && !to.Secondary
	if err := s.out.Enqueue(ctx, m); err != nil {
		return nil, err
	}
	return m, nil
}

// sendToIdentity queues a message about a group that holds no key. It is sealed like a control, so it needs
// no card, but is kept in the Store like a letter.
func (s *sender) sendToIdentity(ctx context.Context, to crypto.PublicKey, id [16]byte, content crypto.Content) (*outbox.Message, error) {
	f := frame.Brep{Flags: frame.FlagReceipt, ID: id, Sender: s.cfg.Identity.Public()}
	if err := s.sealer.SealToIdentity(&f, to, content); err != nil {
		return nil, err
	}
	m := &outbox.Message{To: to, Frame: f, Made: time.Now(), Until: outbox.Handed, AboutGroup: true}
	return m, s.out.Enqueue(ctx, m)
}

// sendNotice queues a notice. It fails if the same one is pending, if the outbox has no room or the Client has ended.
func (s *sender) sendNotice(to transfer.Peer, n notice) (*outbox.Message, error) {
	content := crypto.Content{Type: noticeType, Data: n.encode()}
	if to.Secondary {
		_, _ = s.sendControl(s.life, to, randomID(), content)
	}
	sum := sha256.Sum256(slices.Concat([]byte(label.Notice), to.Key[:], content.Data))
	id := [16]byte(sum[:])
	if n.again {
		id = randomID()
	}
	return s.sendControl(s.life, transfer.Peer{Key: to.Key}, id, content)
}

// flush waits up to a second for the relay to have a control, since the program may exit next. sent is closed then.
func (s *sender) flush(sent <-chan struct{}) {
	if !s.requests.Online() {
		return
	}
	select {
	case <-sent:
	case <-time.After(time.Second):
	case <-s.life.Done():
	}
}
