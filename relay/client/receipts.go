package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// newOutbox returns an outbox with the limits and hooks of cfg.
func newOutbox(cfg *Config, queue *drain.Queue, shared, online func() bool) *outbox.Outbox {
	return outbox.New(outbox.Config{
		MaxPending:   outbox.Load{Messages: cfg.PendingMessages, Bytes: cfg.PendingBytes},
		MaxKept:      outbox.Load{Messages: cfg.KeptMessages, Bytes: cfg.KeptBytes},
		Queue:        queue,
		Shared:       shared,
		InHandler:    inHandler,
		Online:       online,
		LetterRetry:  cfg.queuedRetryPolicy().Timeout,
		OtherRetry:   cfg.retryPolicy().Timeout,
		WaitsForRoom: cfg.Durable,
		Waiting:      logWaits(cfg.Logger),
		IsHarmless:   isHarmless,
		KeptFull: sync.OnceFunc(func() {
			cfg.Logger.Warn("client: sending is blocked until recipients read the letters that wait for Until(Read); "+
				"raise Config.KeptMessages and KeptBytes, or wait only for Stored", "kept_messages", cfg.KeptMessages)
		}),
		Forgets: sync.OnceFunc(func() {
			cfg.Logger.Warn("client: too many letters are unread to keep them all, so the relay loses the oldest if it restarts; "+
				"give it a data directory, or raise Config.KeptMessages and KeptBytes", "kept_messages", cfg.KeptMessages)
		}),
		Settled: resultsTo(cfg.Trace.Settled),
		Revoked: resultsTo(cfg.Trace.Revoked),
	})
}

// isHarmless reports whether the failure of one of the client's own letters needs nothing from the application. A request
// to join that has expired is repeated, and is then answered again. The relay denies repeats while the client has the pass
// of another link.
func isHarmless(id [16]byte, err error) bool {
	if string(id[:len(invite.Marker)]) == invite.Marker {
		isRepeat := wire.IsQuiet(id)
		return errors.Is(err, ErrExpired) || errors.Is(err, ErrUnread) || isRepeat && errors.Is(err, ErrDenied)
	}
	return roster.IsDispensable(id)
}

// resultsTo passes the outbox's results to a hook of Trace, except harmless failures.
func resultsTo(hook func(crypto.PublicKey, Receipt, error)) func(crypto.PublicKey, outbox.Receipt, error) {
	return func(to crypto.PublicKey, r outbox.Receipt, err error) {
		if err == nil || !isHarmless(r.ID, err) {
			hook(to, receiptOf(r), err)
		}
	}
}

// logFailures returns the default of Trace.Settled or Revoked, so that no message is lost unnoticed.
func logFailures(logger *slog.Logger, message string) func(crypto.PublicKey, Receipt, error) {
	var failures atomic.Uint64
	return func(to crypto.PublicKey, _ Receipt, err error) {
		if err == nil || err == ErrCancelled || err == ErrClosed {
			return
		}
		if n := failures.Add(1); bits.OnesCount64(n) == 1 {
			logger.Warn(message, "to", to, "err", err, "failures", n)
		}
	}
}

// logWaits returns the hook that is called when a recipient's letters begin to wait. Like logFailures, the hook logs
// a warning each time that the number of its calls has doubled.
func logWaits(logger *slog.Logger) func(crypto.PublicKey, error) {
	var waits atomic.Uint64
	return func(to crypto.PublicKey, refusal error) {
		// The error's own text would advise sending the letters again, so only its code is logged.
		refused, ok := errors.AsType[*RefusedError](refusal)
		if ok && bits.OnesCount64(waits.Add(1)) == 1 {
			logger.Warn("client: letters wait until the relay accepts them; they are sent again automatically",
				"to", to, "code", refused.Code.String())
		}
	}
}

func receiptOf(r outbox.Receipt) Receipt { return Receipt{r.ID, Status(r.Status)} }

// awaitReceipt returns the result of an enqueued message, or Queued if it was sent with NoWait.
func awaitReceipt(ctx context.Context, out *outbox.Outbox, m *outbox.Message) (Receipt, error) {
	if !m.Awaited {
		return Receipt{ID: m.Frame.ID, Status: Queued}, nil
	}
	r, err := out.Await(ctx, m)
	return receiptOf(r), err
}

// A receiptHandler verifies incoming receipts and passes them to the outbox. It belongs to the
// goroutine that reads from the connection.
type receiptHandler struct {
	cfg    *Config
	out    *outbox.Outbox
	subs   *subscription.Set
	keys   *crypto.LetterKeys
	warned bool // warned is set once a forged receipt has been logged. Logging each one would let a relay fill the log.
}

func (h *receiptHandler) handle(r *frame.Receipt, flags uint8) {
	if flags&frame.FlagRecipientConnected != 0 {
		h.out.NoteConnected(r.ID, flags&frame.FlagRecipientReading != 0)
	}
	switch r.Status {
	case frame.ReceiptHandedOver:
		h.out.Confirm(r.ID, outbox.Handed)
	case frame.ReceiptStored:
		h.out.Confirm(r.ID, outbox.Stored)
	case frame.ReceiptAcknowledged:
		h.handleRead(r)
	case frame.ReceiptExpired:
		h.out.NoteExpired(r.ID, ErrUnread)
	default:
		h.handleRefusal(r.ID, flags, &RefusedError{r.Code, r.Reason})
	}
}

func (h *receiptHandler) handleRefusal(id [16]byte, flags uint8, err *RefusedError) {
	switch {
	case flags&frame.FlagOutOfTurn != 0:
		h.out.Defer(id, err)
	case err.Code == frame.CodeNotInRoom && h.subs.IsRejoining():
		h.out.Refuse(id, &RefusedError{frame.CodeInternal, "the relay has not let the client rejoin the room yet; try again later"})
	default:
		h.out.Refuse(id, err)
	}
}

// handleRead handles a receipt with the status Read, which is valid only with the letter's token or the recipient's signature.
func (h *receiptHandler) handleRead(r *frame.Receipt) {
	h.out.NoteConsumed(r.Recipient, r.ID) // unverified, since it only sets the pace
	to, ok := h.out.Recipient(r.ID)
	switch {
	case !ok:
		isOwn := h.out.ForgetOriginal(r.Recipient, r.ID)
		if !isOwn && wire.IsMarkedSealed(r.ID) && h.isProven(r, r.Recipient) {
			h.out.NoteRead(r.Recipient, r.ID)
		}
	case !h.isProven(r, to):
		if !h.warned {
			h.warned = true
			h.cfg.Logger.Warn("client: ignoring a read receipt without the recipient's proof", "to", to)
		}
		h.cfg.Trace.BadReceipt(to, r.ID)
		h.out.Confirm(r.ID, outbox.Handed) // Otherwise one recipient could hold up messages to others.
	default:
		h.out.Confirm(r.ID, outbox.Read)
	}
}

// isProven reports whether a read receipt has the proof of the given recipient.
func (h *receiptHandler) isProven(r *frame.Receipt, to crypto.PublicKey) bool {
	return brepclient.HasToken(r, to, h.keys.Token(to, r.ID)) || brepclient.VerifyAck(r, h.cfg.Identity.Public(), to) == nil
}

// quotaOf returns what a relay stores from one sender for one recipient.
func quotaOf(c *frame.Capabilities) outbox.Load {
	l := &c.Limits
	return outbox.Load{Messages: cmp.Or(l.InboxSenderMessages, outbox.DefaultQuotaMessages), Bytes: int(min(l.InboxSenderBytes, math.MaxInt))}
}
