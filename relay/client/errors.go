package client

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// Errors returned by Send. It can also return a [*RefusedError], a [*CardError], the context's
// error, an error of package crypto for an invalid recipient or content, an error of
// Config.Store, or the error of [Client.Err]. docs/reference/delivery.md says what to do about each.
var (
	// ErrClosed means that the Client, Subscription or Room has been closed.
	ErrClosed = errors.New("client: closed")

	// ErrTooLarge means that the payload exceeds 4 MiB after padding and sealing, or that a
	// name is too long. Nothing was sent. If a relay has a lower limit, exceeding it yields a
	// *RefusedError with frame.CodeTooLarge. A letter that is not sealed may be as large as the
	// connected relay allows; beyond 4 MiB it is not kept in Config.Store.
	ErrTooLarge = request.ErrTooLarge

	// ErrLegacySession means that the relay speaks only handshake v1, and so supports no
	// sealed or ephemeral messages, publications or requests. Nothing was sent.
	ErrLegacySession = request.ErrLegacySession

	// ErrLegacyRecipient means that the recipient uses MERK-BREP, and so would never get a sealed message. Nothing
	// was sent. The information comes from the relays and cannot be verified; see [Client.IsLegacy]. The Client
	// ignores it for a contact that is known to have a card.
	ErrLegacyRecipient = e2ee.ErrLegacyRecipient

	// ErrExpired means that the message was still pending after 7 days, for example because the relay was unreachable
	// or had no room for it. The message may nevertheless have arrived. It is not sent again.
	ErrExpired = outbox.ErrExpired

	// ErrDeadline means that the [Deadline] of a letter has passed, so no handler will start for it any more. The
	// letter may have been dropped by the sender, the relay or the recipient. If the letter had been sent, a handler
	// may have begun in time. A recipient that gets a late letter sees the error in Trace.Dropped.
	ErrDeadline = outbox.ErrDeadline

	// ErrUnread means that the message expired in the recipient's inbox at the relay. A recipient that had already
	// got it may still handle it. If the letter's Deadline has passed, the error is ErrDeadline instead.
	ErrUnread = errors.New("client: the message has expired unread")

	// ErrCancelled means that the message was withdrawn with Client.Cancel. It may have
	// arrived.
	ErrCancelled = outbox.ErrCancelled

	// ErrEphemeral means that Ephemeral was combined with Until(Stored) or Until(Read), which
	// an ephemeral message never reaches. Nothing was sent.
	ErrEphemeral = errors.New("client: an ephemeral message is neither stored nor acknowledged")
)

// ErrOutcomeUnknown means that an operation has failed, but may nevertheless have taken effect, for example because the
// relay's confirmation was lost. It applies to log entries, publications, messages to a room, changes of a group's
// members and requests to join. Packages channel and service use the same error for their calls and requests. An error
// that matches ErrOutcomeUnknown also matches the cause of the failure.
//
// ErrOutcomeUnknown does not apply to letters. docs/reference/delivery.md says after which errors a letter may have arrived.
var ErrOutcomeUnknown = cause.ErrOutcomeUnknown

// ErrUnreadable means that the recipient of an authentic message cannot open it, usually because it was sealed to a
// card whose keys are in a Store that was lost or is on another machine. The message stays at the relay for a Client that
// has the keys. The recipient sees the error in Trace.Dropped. The sender's Client seals the message again if it still has
// the content; otherwise Send, Trace.Settled or Trace.Revoked reports the error.
var ErrUnreadable = e2ee.ErrUnreadable

// An UnreadableError is what Trace.Dropped gets for such a message. It wraps [ErrUnreadable]. If the
// sender seals the message again, it arrives under the same ID.
type UnreadableError struct {
	ID  [16]byte
	err error
}

func (e *UnreadableError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *UnreadableError) Unwrap() error { return e.err }

// ErrDiscarded can be returned by the function passed to [Client.Handle] to delete a letter at the
// relay without confirming that it was read. The sender of a sealed letter gets the same error.
// The Client remembers the letter like a consumed one, and discards its repeats too.
var ErrDiscarded = errors.New("client: the recipient discarded the message")

// ErrNotSealed is passed to Trace.Dropped for a letter that the application does not get because it is not sealed.
// The letter stays at the relay for a Client that admits it, unless the letter is ephemeral or Config.SealedOnly is
// set. The Client logs the first unsealed letter that it skips.
var ErrNotSealed = errors.New("client: the letter is not sealed, so a relay could have forged or repeated it; " +
	"Config.AcceptUnsealed admits such letters")

// ErrLater can be returned by the function passed to [Client.Handle] to skip a letter without acknowledging it. The relay
// keeps it in the inbox, where it holds up nothing, and delivers it again after the next login. The letter still counts
// against the quota, although a single relay (one that is not a cluster) gives the inbox more room while this Client stays
// connected (spec inbox.md, "Skipped letters"). A skipped letter that the relay does not keep (see the package comment) is
// lost. [FilePolicy].Accept can return ErrLater too. To get the letter again without a login, return [RetryAfter].
var ErrLater = transfer.ErrLater

// A RefusedError reports that the relay refused one message or request. The Client remains
// usable and makes no further attempt (see Config.RetryTimeout); the caller can decide that from Code.
type RefusedError struct {
	Code   frame.Code
	Reason string // Reason is the relay's explanation, in UTF-8. It may be empty, and cannot be trusted.
}

func (e *RefusedError) Error() string {
	text, reason := "client: refused: "+e.Code.String(), cmp.Or(e.Reason, e.Code.String())
	if reason != e.Code.String() {
		text += fmt.Sprintf(": %q", reason)
	}
	if advice, ok := limitAdvice[reason]; ok {
		text += ": " + advice
	}
	return text
}

// Is lets [errors.Is] match the causes of a refusal, such as [ErrDenied].
func (e *RefusedError) Is(target error) bool {
	return target == request.Refusal(e.Code) || cause.Is(e.Code, e.Reason, target)
}

// The causes of a relay's refusals. [errors.Is] matches them in a [*RefusedError], and in the *brepconn.RelayError
// that ends a Client or its login.
var (
	// ErrTemporary means that the same call may succeed later: the relay, its store or its policy has failed, or the relay is
	// overloaded, shutting down or limiting the rate. A queued message fails with it only after Config.RetryTimeout.
	ErrTemporary = cause.ErrTemporary

	// ErrQuota means that a quota is used up, or that an inbox or the relay's storage is full. Somebody must make room. A
	// queued letter waits for room instead of failing; see [Client.Send], [Client.Flush] and Config.RetryTimeout.
	ErrQuota = cause.ErrQuota

	// ErrDenied means that the relay does not allow this. Trying again does not help.
	ErrDenied = cause.ErrDenied

	// ErrBanned is the case of ErrDenied in which the relay's operator has banned the client.
	ErrBanned = cause.ErrBanned

	// ErrReadOnly is the case of ErrDenied in which a reader writes to a log of a group; see [Client.NewReadOnlyGroup].
	ErrReadOnly = cause.ErrReadOnly

	// ErrNotAuthenticated means that the relay needs other credentials. If an HTTP server in front of the relay refuses
	// them, the error matches transport.ErrUnauthorized instead.
	ErrNotAuthenticated = cause.ErrNotAuthenticated

	// ErrTokenExpired is the case of ErrNotAuthenticated in which the token or the permit has expired.
	ErrTokenExpired = cause.ErrTokenExpired

	// ErrReplaced means that a newer login with the same key has taken over.
	ErrReplaced = cause.ErrReplaced
)

// limitAdvice names the limit behind a relay's reason, and the remedy. Relays keep their reasons
// short because they may send thousands at a time. The SDK's refusal.ts has the same table.
var limitAdvice = map[string]string{
	"quota":                  "the recipient has too many unread messages from you (relay limits brep-inbox-per-sender and brep-inbox-sender-bytes); send again when some have been read",
	"inbox-full":             "the recipient's inbox is full (relay limits brep-inbox-messages and brep-inbox-bytes); send again when some mail has been read, or ask the recipient to reserve room for you",
	"storage-full":           "the relay's storage is full, or your network address has used its share of the rest (relay limits store-bytes, store-messages and state-bytes, or its disk); try again later, or tell the relay's operator",
	"retained-full":          "the relay retains no more values for you (relay limits retained-values and retained-bytes); clear some of yours, or tell the relay's operator",
	"too-large":              "the message is larger than the relay accepts (relay limit brep-payload-bytes); send less at a time, or send it as a file",
	"rate-limited":           "this connection sends too fast (relay limits brep-rate and brep-byte-rate); send more slowly",
	"overloaded":             "the relay or the recipient's queue has no room (relay limits outbox-messages, outbox-bytes and transit-bytes); try again later",
	"too many rooms":         "leave one (relay limit brep-rooms)",
	"room full":              "try again when a member has left (relay limit brep-room-members)",
	"too many games":         "cancel a search (relay limit brep-games)",
	"too many subscriptions": "close one, or use a wildcard (relay limit brep-subscriptions)",
	"too many watched keys":  "stop watching one (relay limit brep-watches)",
	"too many endpoints":     "close a channel listener (relay limit endpoints)",
	"too many contacts":      "give up the room reserved for one (the limit is 256)",
	"table full":             "the relay's table of blocks, contacts or cards is full, or your network address has used its share of the rest; try again tomorrow, or tell the relay's operator",
	"too many blocked keys":  "unblock one (the limit is 1,000)",
}

func isRefused(err error, code frame.Code) bool { return errors.Is(err, request.Refusal(code)) }

// isTemporary reports whether err comes from a failure of the relay's store or hooks, or of the Client's Store.
func isTemporary(err error) bool {
	return isRefused(err, frame.CodeInternal) || isRefused(err, frame.CodeOverloaded) || errors.Is(err, store.ErrFailed)
}
