package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/transport"
)

// A reconnector keeps the Client logged in, by running one session after another. It holds what is
// learned about the relay and outlasts a session.
type reconnector struct {
	cfg       *Config
	connector *connector
	out       *outbox.Outbox
	pacer     *pacer
	skew      skew
	role      *roleState

	attempted chan struct{}         // closed when the first login has succeeded or failed
	online    chan struct{}         // closed at the first login
	last      atomic.Pointer[error] // why the latest attempt or session ended

	// Owned by run.
	markAttempted, markOnline func()    // close the channels once
	askLimit                  bool      // a relay has closed a connection with CodeTooLarge
	heldRole                  time.Time // when the latest session ended, if it had the primary role as a standby one
	offlineSince              time.Time
	warned                    bool // about the present time without a relay
}

func newReconnector(cfg *Config, out *outbox.Outbox) *reconnector {
	r := &reconnector{
		cfg: cfg, connector: &connector{cfg: cfg, relays: newRelayList(cfg)}, out: out, pacer: newPacer(cfg),
		role: newRoleState(cfg), attempted: make(chan struct{}), online: make(chan struct{}),
	}
	r.markAttempted = sync.OnceFunc(func() { close(r.attempted) })
	r.markOnline = sync.OnceFunc(func() { close(r.online) })
	return r
}

// run connects and reconnects until ctx is done or an error is permanent, and returns the reason.
// Each session starts as a copy of template.
func (r *reconnector) run(ctx context.Context, template session) error {
	relays := r.connector.relays
	loop := retry.Loop{Backoff: r.cfg.backoff(), OnRetry: r.reportFailure}
	// A relay that cannot read the inbox ends the session, and each login costs its store several more calls.
	failing := retry.Backoff{Min: 8 * r.cfg.BackoffMin, Max: r.cfg.BackoffMax, Jitter: retry.HalfJitter}
	var redirect *destination
	r.offlineSince = time.Now()
	return loop.Run(ctx, func() (result retry.Result) {
		r.out.Expire()
		conn, err := r.connector.connect(ctx, redirect)
		permanent := relays.hopeless()
		if err == nil {
			result.Connected = time.Now()
			r.reportLogin()
			err = r.serve(ctx, conn, template)
			r.offlineSince = time.Now()
			// The token has expired, or its permissions have changed. The next login decides.
			hasToken := r.cfg.Credential != nil || r.cfg.Token != ""
			permanent = isPermanent(err) && !(hasToken && closedWith(err, frame.CodeNotAuthenticated))
			if loop.Backoff.IsStable(result.Connected) {
				relays.forgetFailures()
			}
		}
		if re, ok := errors.AsType[*brepconn.RelayError](err); ok {
			// A relay that shuts down spreads the return of its clients.
			result.RetryAfter = min(re.RetryAfter, r.cfg.BackoffMax)
			result.Planned = re.RetryAfter > 0
		}
		if !result.Connected.IsZero() && closedWith(err, frame.CodeInternal) {
			failing.ResetIfStable(result.Connected)
			result.RetryAfter = failing.Next()
		}
		redirect = r.connector.redirect(err)
		result.Err, result.Final = err, permanent || ctx.Err() != nil
		return result
	})
}

// serve runs a session on conn, and returns why it ended.
func (r *reconnector) serve(ctx context.Context, conn *brepclient.Client, s session) error {
	s.cfg, s.pacer, s.skew, s.relays = r.cfg, r.pacer, &r.skew, r.connector.relays
	s.transport = r.connector.latest()
	s.conn, s.renewAt, s.askLimit, s.skewed = conn, r.connector.renewAt, r.askLimit, make(chan struct{}, 1)
	granted := r.connector.role
	s.role, s.receiver.isSecondary = r.role, granted == roleSecondary
	s.receiver.unreadable.reset() // the relay delivers the unreadable letters again
	defer s.receiver.unreadable.warnNow()
	err := s.run(ctx, func() {
		if granted == roleSecondary && s.isStandby() && time.Since(r.heldRole) < reclaimTime {
			_, _ = s.requests.Post(claimRequest(), nil) // the relay may not have noticed that the former connection is dead
		}
		r.role.set(granted)
		r.markOnline()
		r.markAttempted()
	})
	if r.cfg.Standby {
		s.receiver.in.Surrender() // another session may get these letters now
	}
	r.heldRole = time.Time{}
	if last, _ := r.role.get(); last == rolePrimary && r.cfg.Standby && r.cfg.readsLetters() && !r.cfg.Pool {
		r.heldRole = time.Now()
	}
	r.role.set(roleUnknown)
	r.askLimit = r.askLimit || closedWith(err, frame.CodeTooLarge)
	if closedWith(err, frame.CodeGoingAway) && slices.Contains(s.exchange.Features, passwire.ApplicantFeature) {
		return fmt.Errorf("client: %w, probably as a guest: %w", retry.ErrDeliberate, err)
	}
	return err
}

// closedWith reports whether the relay ended a session with the given code.
func closedWith(err error, code frame.Code) bool {
	re, ok := errors.AsType[*brepconn.RelayError](err)
	return ok && re.Code == code
}

// reportFailure records and reports an error that will be followed by another attempt.
func (r *reconnector) reportFailure(err error, delay time.Duration) {
	before := r.last.Swap(&err)
	r.markAttempted()
	isNew := func(kind error) bool { return errors.Is(err, kind) && (before == nil || !errors.Is(*before, kind)) }
	var warning string
	switch {
	case isNew(errCredential):
		warning = "client: Config.Credential has failed; trying again"
	case isNew(transport.ErrRejected):
		warning = "client: the connection was rejected; check the URL, the credentials and the server's certificate"
	case !r.warned && time.Since(r.offlineSince)+delay > slowLogin:
		warning = "client: cannot reach the relay, and keeps trying"
	}
	if warning != "" {
		r.warned = true
		r.cfg.Logger.Warn(warning, "err", err)
	}
	r.cfg.Logger.Debug("client: not connected", "err", err, "retry_in", delay)
	r.cfg.Trace.Disconnected(err, delay)
}

// slowLogin is how long the Client may be without a relay before it logs that.
const slowLogin = 10 * time.Second

// reportLogin ends the time without a relay.
func (r *reconnector) reportLogin() {
	if r.warned {
		r.cfg.Logger.Info("client: connected to the relay", "offline_for", time.Since(r.offlineSince).Round(time.Second))
	}
	r.warned = false
}

// loginError returns the error of New when its context has ended with err.
func (r *reconnector) loginError(err error) error {
	if last := r.last.Load(); last != nil {
		return fmt.Errorf("client: could not log in: %w: %w", err, *last)
	}
	return fmt.Errorf("client: could not log in: %w", err)
}
