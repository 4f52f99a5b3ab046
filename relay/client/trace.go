package client

import (
	"log/slog"
	"net"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
)

// A Trace is a set of optional hooks for observing a Client. They are called synchronously,
// possibly concurrently. They must return quickly, and must not call methods of the Client
// other than Err and Stats.
type Trace struct {
	// Connected is called after each login.
	Connected func(handshake.Relay)

	// Disconnected is called when a connection has ended or an attempt has failed, and the
	// Client will try again after retryIn. Permanent failures are reported by Client.Err
	// instead.
	Disconnected func(err error, retryIn time.Duration)

	// Primary is called when the result of [Client.IsPrimary] has changed, which includes the end of a
	// connection.
	Primary func(primary bool)

	// PoolWaits is called when a worker has to wait for jobs because an ordinary Client of its identity is logged in.
	// The worker gets jobs once that Client has ended. If PoolWaits is nil, the Client logs the wait.
	PoolWaits func()

	// FirstContact is called with a relay's authenticated key if no key was pinned or known
	// for it. This is the time to compare fingerprints.
	FirstContact func(crypto.PublicKey)

	// Unencrypted is called for the first unencrypted connection to another machine (see
	// Config.Encrypted).
	Unencrypted func(net.Addr)

	// Dropped is called for an incoming message or publication that is discarded. If it failed to verify, decrypt or
	// parse, why usually wraps an error of package crypto. If it exceeded the read limit, why is
	// transport.ErrTooLarge and from is zero. Other causes include ErrDeadline, ErrNotSealed, a full queue and a
	// group key that is missing, refused or could not be stored. The sender is not authenticated. If why wraps
	// [ErrUnreadable], the sender is authenticated and the message stays at the relay. With [ErrNotSealed] the
	// message stays too, unless Config.SealedOnly is set. A message that stays is reported again after each login.
	Dropped func(from crypto.PublicKey, why error)

	// ClockSkew is called after a login at which the local clock is found to differ from the
	// relay's by more than five minutes, unless that was already so at the previous one.
	ClockSkew func(*ClockError)

	// Card is called when the relay claims to have no card, or an older one, for a contact whose known card is
	// still valid. The message is sealed to the known card. It is also called when a hosted group's key
	// is not sent to a member because of ErrCardForged or ErrCardSwapped.
	Card func(contact crypto.PublicKey, why error)

	// Sealed reports the suite of each outgoing sealed message, including the parts of files,
	// before it is queued. Only crypto.SuiteXWing is post-quantum; crypto.SuiteX25519 means that
	// no card of the recipient was found. A message that is sealed again is reported again.
	Sealed func(to crypto.PublicKey, id [16]byte, suite crypto.Suite)

	// Settled reports the result of a message that no Send is waiting for, because it was sent
	// with NoWait or restored from the Store. It is called once, with the requested receipt,
	// or with an error and the status reached so far. For a publication, to is zero. If
	// Settled is nil, a warning is logged each time that the number of failures has doubled.
	Settled func(to crypto.PublicKey, r Receipt, err error)

	// Revoked is called when a pending message fails after Send or Settled has reported
	// success. err is ErrExpired, ErrDeadline, ErrUnread or a *RefusedError, and r has the status reached
	// so far. It is also called with ErrUnreadable, ErrDiscarded or ErrDeadline when a recipient says so of an
	// earlier message, even one from another Client. The ID is then only the recipient's word. And it is called when the relay
	// drops a stored, sealed letter while the Client is connected and still has the content; see Config.KeptMessages.
	// If Revoked is nil, warnings are logged as for Settled.
	Revoked func(to crypto.PublicKey, r Receipt, err error)

	// BadReceipt is called for a Read receipt without a valid signature of the recipient. The
	// receipt is treated as Handed.
	BadReceipt func(to crypto.PublicKey, id [16]byte)

	// JoinRequest is called when the Client has added somebody who had one of its links (see [Group.NewLink]),
	// or with admitted false, when a request has begun to wait for approval.
	JoinRequest func(r JoinRequest, admitted bool)

	// StoreFailed is called for errors of Config.Store in background work; Send and New return
	// theirs. It is also called for entries that cannot be decoded. Such entries are kept,
	// since a newer version may have written them.
	StoreFailed func(err error)
}

// withDefaults returns a Trace without nil functions.
func (t *Trace) withDefaults(logger *slog.Logger) *Trace {
	var full Trace
	if t != nil {
		full = *t
	}
	if full.Connected == nil {
		full.Connected = func(handshake.Relay) {}
	}
	if full.Disconnected == nil {
		full.Disconnected = func(error, time.Duration) {}
	}
	if full.Primary == nil {
		full.Primary = func(bool) {}
	}
	if full.FirstContact == nil {
		full.FirstContact = func(crypto.PublicKey) {}
	}
	if full.Unencrypted == nil {
		full.Unencrypted = func(net.Addr) {}
	}
	if full.Dropped == nil {
		full.Dropped = func(crypto.PublicKey, error) {}
	}
	if full.ClockSkew == nil {
		full.ClockSkew = func(*ClockError) {}
	}
	if full.Card == nil {
		full.Card = func(crypto.PublicKey, error) {}
	}
	if full.Sealed == nil {
		full.Sealed = func(crypto.PublicKey, [16]byte, crypto.Suite) {}
	}
	if full.PoolWaits == nil {
		full.PoolWaits = func() {
			logger.Warn("client: this worker gets no jobs until another client of its identity, which is no worker, has ended")
		}
	}
	if full.Settled == nil {
		full.Settled = logFailures(logger,
			"client: a queued message has failed, and is not sent again; set Trace.Settled to see each one")
	}
	if full.Revoked == nil {
		full.Revoked = logFailures(logger, "client: a message has failed after it was sent; set Trace.Revoked to see each one")
	}
	if full.BadReceipt == nil {
		full.BadReceipt = func(crypto.PublicKey, [16]byte) {}
	}
	if full.JoinRequest == nil {
		full.JoinRequest = func(JoinRequest, bool) {}
	}
	if full.StoreFailed == nil {
		full.StoreFailed = func(error) {}
	}
	return &full
}
