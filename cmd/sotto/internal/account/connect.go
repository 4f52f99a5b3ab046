package account

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// quietDial is how long a command waits for its first connection before it gives the advice in IfUnreachable.
const quietDial = 3 * time.Second

// A connError is the cause of a context that ended because the relay was unreachable or lost.
type connError struct{ err error }

func (e *connError) Error() string { return e.err.Error() }

// Connect logs in, waiting until ctx ends. If offline is set and there is a state directory, it
// returns at once. Whenever the connection fails, now or later, the client retries if persist returns
// true for the reason; otherwise cancel is called with a connError. The caller must call closeClient.
func (a *Account) Connect(ctx context.Context, cancel context.CancelCauseFunc, persist func(error) bool, offline bool) (_ *client.Client, closeClient func(), err error) {
	c, closeClient, err := a.connect(ctx, cancel, persist, offline)
	if !IsRefusedLogin(err) || ctx.Err() != nil {
		return c, closeClient, err
	}
	switched, identityErr := a.switchToOwnIdentity()
	if identityErr != nil {
		return nil, nil, fmt.Errorf("%w; your own identity cannot be read: %w", err, identityErr)
	}
	if !switched {
		return nil, nil, err
	}
	return a.connect(ctx, cancel, persist, offline)
}

// connect is Connect with one identity.
func (a *Account) connect(
	ctx context.Context, cancel context.CancelCauseFunc, persist func(error) bool, offline bool,
) (_ *client.Client, closeClient func(), err error) {
	id, err := a.identity()
	if err != nil {
		return nil, nil, err
	}
	if r := a.Receiver; r != nil && r.BeforeLogin != nil {
		if err := r.BeforeLogin(); err != nil {
			return nil, nil, err
		}
	}
	if a.KnownRelays == "" && a.RelayKey == nil && !a.AnyRelayKey {
		locate := placeKnownRelays
		if a.NoNewRelays {
			locate = FindKnownRelays
		}
		a.KnownRelays, err = locate(a.Console, a.Address, a.IdentityFile)
		if errors.Is(err, errNoPlaceForKey) && a.MayLackState {
			a.doWithoutKnownRelays()
		} else if err != nil {
			return nil, nil, err
		}
	}
	config, err := a.clientConfig(id)
	if err != nil {
		return nil, nil, err
	}
	switch {
	case a.Dial != nil:
		config.Dial = a.Dial
	case a.Console.Dial != nil:
		config.Dial = a.Console.Dial
	}
	closeStore := func() {}
	if !a.Temporary && !a.NoState {
		if config.Store, closeStore, err = a.openState(ctx); err != nil {
			return nil, nil, err
		}
	}
	config.Dial = a.conns.observe(config.Dial)
	config.Relay, config.Trust = a.RelayKey, handshake.NewFileTrust(a.KnownRelays)
	switch {
	case a.AnyRelayKey, a.NoNewRelays && a.KnownRelays == "":
		config.Trust = noTrust{}
	case a.NoNewRelays:
		config.Trust = readOnlyTrust{config.Trust}
	}
	config.StartOffline = offline && a.StateDir != ""
	config.ForgetEntries = true // a post that has been reported as failed must not be sent later
	config.Secondary, config.LargeLetters = a.Receiver == nil, a.Receiver != nil
	a.Shared = a.IsShared()
	config.SharedIdentity = a.Shared
	config.Logger = slog.New(slog.DiscardHandler) // the trace tells the user
	config.Trace = a.trace(cancel, persist)
	config.Contacts = func(to crypto.PublicKey) (crypto.X25519Key, bool) {
		key, ok := a.Contacts[to]
		return key, ok
	}
	if r := a.Receiver; r != nil {
		config.Files, config.DiscardUnreadable = r.Files, r.DiscardUnreadable
		config.AcceptUnsealed = r.AcceptUnsealed
		config.Pool = r.Pool
		config.Trace.Primary = func(bool) { r.RoleChanged() }
	}
	config.BackoffMax = a.BackoffMax
	if a.Configure != nil {
		a.Configure(config)
	}
	notice := time.AfterFunc(quietDial, func() {
		if a.IfUnreachable != "" && a.conns.isUnanswered() {
			a.Console.Warnf("%s does not answer, still trying; %s", a.Address, a.IfUnreachable)
		}
	})
	c, err := client.New(ctx, config)
	notice.Stop()
	if err != nil {
		closeStore()
		return nil, nil, a.Explain(ctx, err)
	}
	return c, func() {
		// The errors are ignored. They only count messages whose failure the command or the trace has already reported.
		if TimedOut(ctx) {
			_ = c.Shutdown(ctx) // unlike Close, Shutdown with an expired context waits for no receipt
		} else {
			_ = c.Close()
		}
		closeStore()
	}, nil
}

// identity returns the identity to log in with.
func (a *Account) identity() (*crypto.Identity, error) {
	if a.Temporary {
		return crypto.GenerateIdentity()
	}
	id, err := a.loadIdentity()
	if err == nil {
		a.Key = id.Public()
	}
	return id, err
}

// noTrust is a handshake.TrustStore that remembers nothing.
type noTrust struct{}

func (noTrust) Lookup(string) (_ crypto.PublicKey, _ bool, _ error) { return }
func (noTrust) Remember(string, crypto.PublicKey) error             { return nil }

// readOnlyTrust is a handshake.TrustStore that learns no further keys.
type readOnlyTrust struct{ handshake.TrustStore }

func (readOnlyTrust) Remember(string, crypto.PublicKey) error { return nil }

// RelayLimits waits for a login and one round trip. The limits are zero if the relay refuses to
// report them.
func RelayLimits(ctx context.Context, c *client.Client) (frame.CapabilitiesLimits, error) {
	capabilities, err := c.Capabilities(ctx)
	switch {
	case err == nil:
		return capabilities.Limits, nil
	case errors.As(err, new(*client.RefusedError)):
		err = nil
	}
	return frame.CapabilitiesLimits{}, err
}

// trace returns the hooks that report the client's events to the user.
func (a *Account) trace(cancel context.CancelCauseFunc, persist func(error) bool) *client.Trace {
	var lastRevoked, lastCause atomic.Value
	var isDeliberate atomic.Bool // the client has ended its last connection itself
	warnOfGroupKey := sync.OnceFunc(func() { a.Console.Warnf("skipped messages that need a group key that you do not have") })
	return &client.Trace{
		Connected: func(r handshake.Relay) {
			a.conns.connected(r)
			lastCause.Store("")
			if wasDeliberate := isDeliberate.Swap(false); a.Status().Logins > 1 && !wasDeliberate {
				a.Console.Warnf("connected again")
			}
		},
		Disconnected: func(err error, _ time.Duration) {
			a.conns.disconnected(err)
			switch {
			case !persist(err), a.isUnauthorized(err):
				cancel(&connError{err})
			case err == net.ErrClosed && a.Receiver != nil: // The client itself has closed the connection.
				a.Console.Warnf("logging in again to fetch a file that was left at the relay")
			case errors.Is(err, retry.ErrDeliberate):
				isDeliberate.Store(true)
			default:
				if cause := a.whyDisconnected(err); lastCause.Swap(cause) != cause {
					a.Console.Warnf("no connection to %s, retrying: %s", a.Address, cause)
				}
			}
		},
		PoolWaits: func() {
			a.Console.Warnf("this worker gets no jobs until the other program that receives this identity's mail has ended")
		},
		ClockSkew: func(err *client.ClockError) { a.Console.Warnf("%v", err) },
		FirstContact: func(key crypto.PublicKey) {
			if !a.AnyRelayKey && !a.NoNewRelays {
				a.Console.Warnf("first contact with %s; its key, remembered from now on, is %v (%s)", a.Address, key, key.Fingerprint())
			}
		},
		Unencrypted: a.warnUnencrypted,
		Dropped: func(from crypto.PublicKey, why error) {
			if unreadable, ok := errors.AsType[*client.UnreadableError](why); ok && a.Receiver != nil {
				a.Receiver.Unreadable(from, unreadable)
				return
			}
			if errors.Is(why, client.ErrDeadline) && a.Receiver != nil {
				a.Receiver.Late(from)
				return
			}
			if errors.Is(why, client.ErrNotSealed) && a.Receiver != nil {
				a.Receiver.Unsealed(from)
				return
			}
			if errors.Is(why, client.ErrNoGroupKey) { // This error's own remedy is meant for programmers.
				warnOfGroupKey()
				return
			}
			a.Console.Warnf("dropped a message that claims to be from %v: %v", from, why)
		},
		Card: func(contact crypto.PublicKey, why error) {
			if errors.Is(why, client.ErrCardForged) || errors.Is(why, client.ErrCardSwapped) {
				a.Console.Warnf("the relay's card (published encryption keys) for %s was not used, "+
					"since it could be an attempt to weaken the encryption: %v", a.Who(contact), errors.Unwrap(why))
				return
			}
			if errors.Is(why, client.ErrCardRolledBack) { // This happens after a restore, or if the newer card is from another relay.
				return
			}
			a.Console.Warnf("the relay returned no valid card (published encryption keys) for %s, so the remembered one is used: %v", a.Who(contact), why)
		},
		Sealed: func(to crypto.PublicKey, _ [16]byte, suite crypto.Suite) {
			if a.OnSealed != nil {
				a.OnSealed(to)
			}
			a.suite.Store(uint32(suite))
			if suite != crypto.SuiteXWing {
				a.cardless.Store(&to)
			}
		},
		Settled: func(to crypto.PublicKey, r client.Receipt, err error) {
			if to == (crypto.PublicKey{}) && a.OnPublished != nil {
				a.OnPublished(r, err)
				return
			}
			if errors.Is(err, client.ErrClosed) && isHousekeeping(r.ID) { // members also learn of changes from the relay
				return
			}
			if err != nil {
				a.Console.Warnf("an earlier message to %s has failed (id %x): %v", a.Who(to), r.ID, ExplainDelivery(err))
				return
			}
			if !isHousekeeping(r.ID) {
				a.Console.Warnf("an earlier message to %s is now %v", a.Who(to), r.Status)
			}
		},
		Revoked: func(to crypto.PublicKey, r client.Receipt, err error) {
			if key := KeyOfMail(to, r.ID); lastRevoked.Swap(key) == key {
				return
			}
			a.Console.Warnf("a message to %s that was %v has failed after all (id %x): %v", a.Who(to), r.Status, r.ID, ExplainDelivery(err))
		},
		StoreFailed: func(err error) {
			a.Console.Warnf("cannot save state in %s: %v", a.StateDir, WithRemedy(err))
		},
	}
}

// isHousekeeping reports whether a message is the client's own, and not the user's (spec groups.md, "Telling members").
func isHousekeeping(id [16]byte) bool {
	return wire.IsQuiet(id) || wire.HasGroupMarker(id)
}

// isUnauthorized reports whether an HTTP status 401 or 403 is final. It is not for a client that has got
// in without credentials before, since it may then come from a captive portal.
func (a *Account) isUnauthorized(err error) bool {
	return errors.Is(err, transport.ErrUnauthorized) && (a.Status().Logins == 0 || a.HasToken() || len(a.Header) > 0)
}

// RunWithTimeout calls do with a client, and cancels it after timeout without progress. If offline is
// set and there is a state directory, do starts without waiting for the relay.
func (a *Account) RunWithTimeout(ctx context.Context, timeout time.Duration, offline bool, do func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	a.Watchdog.conns, a.Watchdog.timeout = &a.conns, timeout
	a.BackoffMax = min(max(timeout/6, time.Second), 30*time.Second) // leave time for several attempts
	var watching sync.WaitGroup
	// Opening the state may wait for other processes, which does not count against the timeout.
	a.conns.onDial = sync.OnceFunc(func() { watching.Go(func() { a.Watchdog.run(ctx, cancel) }) })
	defer watching.Wait()
	defer cancel(nil)
	c, closeClient, err := a.Connect(ctx, cancel, func(err error) bool { return a.WorthRetrying(err, offline) }, offline)
	if err != nil {
		return err
	}
	defer closeClient()
	a.Watchdog.watch(c)
	a.Watchdog.Reset()
	err = do(ctx, c)
	if to := a.cardless.Load(); to != nil && err == nil {
		a.Console.Warnf("sealed without post-quantum protection, because no card (published encryption keys) was found for %s; "+
			"its client publishes one when it next connects", a.Who(*to))
	}
	return err
}

// WorthRetrying reports whether a command that should not wait for a missing relay tries again after err.
func (a *Account) WorthRetrying(err error, offline bool) bool {
	switch {
	case a.Status().Logins > 0:
		return true
	case errors.Is(err, transport.ErrRejected): // a proxy may answer 404 until the relay behind it has started
		return a.WaitsForRelay && a.RecordedKey != nil
	}
	return a.WaitsForRelay || offline && a.StateDir != "" || !isNoRelay(err)
}

// isNoRelay reports whether a failed login suggests that no relay is at the address, as opposed to
// a slow or busy one.
func isNoRelay(err error) bool {
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return !network.Timeout()
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, transport.ErrMalformed) || errors.Is(err, frame.ErrMalformed)
}

// RunUntilInterrupted calls do with a client that waits for the relay, and reconnects whenever the
// connection is lost. An interrupt is not an error.
func (a *Account) RunUntilInterrupted(interrupt context.Context, do func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithCancelCause(interrupt)
	defer cancel(nil)
	c, closeClient, err := a.Connect(ctx, cancel, func(error) bool { return true }, false)
	if err == nil {
		defer closeClient()
		err = do(ctx, c)
	}
	if interrupt.Err() != nil {
		return nil
	}
	return err
}

// warnUnencrypted is called at most once.
func (a *Account) warnUnencrypted(net.Addr) {
	if a.IsAnonymous() { // the network sees only temporary keys, and data that is encrypted end to end
		return
	}
	a.Console.Warnf("the connection to %s is not encrypted: others on the network can see who writes to whom, and read --clear and --signed messages; use wss:// or tls:// if the relay supports it", a.Address)
}
