package connection

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/transport"
)

// A Keeper keeps a client logged in, on one connection after another. It holds what outlasts a connection.
type Keeper struct {
	Pacer *Pacer
	Skew  *Skew
	Role  *RoleState

	// Attempted is closed when the first login has succeeded or failed, and Online is closed at the first login.
	Attempted, Online <-chan struct{}

	cfg       *Config
	connector *connector

	// last is the reason why the latest attempt or connection ended.
	last atomic.Pointer[error]

	// The remaining fields belong to the goroutine of Run.
	markAttempted, markOnline func()
	offlineSince              time.Time

	// sawTooLarge is set once a relay has closed a connection with CodeTooLarge.
	sawTooLarge bool

	// heldRole is when the latest connection ended, if it was a standby session with the primary role.
	heldRole time.Time

	// warned is set if the present time without a relay has been logged.
	warned bool
}

// NewKeeper returns a Keeper that has read the stored keys of relays. It does not connect before Run is called.
func NewKeeper(ctx context.Context, config Config) (*Keeper, error) {
	cfg := &config
	if cfg.Encrypted == nil {
		cfg.Encrypted = usesTLS
	}
	stored, err := openTrust(ctx, cfg)
	if err != nil {
		return nil, err
	}
	attempted, online := make(chan struct{}), make(chan struct{})
	return &Keeper{
		Pacer:         newPacer(cfg.Messages, cfg.Bytes),
		Skew:          &Skew{newError: cfg.ClockError},
		Role:          newRoleState(cfg),
		Attempted:     attempted,
		Online:        online,
		cfg:           cfg,
		connector:     &connector{cfg: cfg, relays: newRelayList(cfg), stored: stored},
		markAttempted: sync.OnceFunc(func() { close(attempted) }),
		markOnline:    sync.OnceFunc(func() { close(online) }),
	}, nil
}

// A Handler uses a connection until it ends or ctx is done, and returns the reason. It must call Conn.Start.
type Handler func(ctx context.Context, conn *Conn) error

// Run connects and reconnects until ctx is done or an error is permanent, and returns the reason. It calls handle for each
// connection, on the same goroutine.
func (k *Keeper) Run(ctx context.Context, handle Handler) error {
	relays := k.connector.relays
	loop := retry.Loop{Backoff: k.cfg.Backoff, OnRetry: k.reportFailure}
	// A relay that cannot read the inbox ends the session, and each login costs its store several more calls.
	failing := retry.Backoff{Min: 8 * k.cfg.Backoff.Min, Max: k.cfg.Backoff.Max, Jitter: retry.HalfJitter}
	var redirect *destination
	k.offlineSince = time.Now()
	return loop.Run(ctx, func() (result retry.Result) {
		k.cfg.BeforeAttempt()
		conn, err := k.connector.connect(ctx, redirect)
		permanent := relays.hopeless()
		if err == nil {
			result.Connected = time.Now()
			k.reportLogin()
			err = k.serve(ctx, conn, handle)
			k.offlineSince = time.Now()
			// The token has expired, or its permissions have changed. The next login decides.
			hasToken := k.cfg.Credential != nil || k.cfg.Token != ""
			permanent = isPermanent(err) && !(hasToken && closedWith(err, frame.CodeNotAuthenticated))
			if loop.Backoff.IsStable(result.Connected) {
				relays.forgetFailures()
			}
		}
		if re, ok := errors.AsType[*brepconn.RelayError](err); ok {
			// A relay that shuts down spreads the return of its clients.
			result.RetryAfter = min(re.RetryAfter, k.cfg.Backoff.Max)
			result.Planned = re.RetryAfter > 0
		}
		if !result.Connected.IsZero() && closedWith(err, frame.CodeInternal) {
			failing.ResetIfStable(result.Connected)
			result.RetryAfter = failing.Next()
		}
		redirect = k.connector.redirect(err)
		result.Err, result.Final = err, permanent || ctx.Err() != nil
		return result
	})
}

// serve passes a connection to handle, and returns why it ended.
func (k *Keeper) serve(ctx context.Context, session *brepclient.Client, handle Handler) error {
	conn := &Conn{
		Client:    session,
		Transport: k.connector.latest(),
		Frames:    &Reader{conn: session},
		Granted:   k.connector.role,
		keeper:    k,
		cfg:       k.cfg,
		renewAt:   k.connector.renewAt,
		askLimit:  k.sawTooLarge,
		skewed:    make(chan struct{}, 1),
	}
	err := handle(ctx, conn)

	k.heldRole = time.Time{}
	if last, _ := k.Role.Get(); last == Primary && k.cfg.Mode.Login == mode.Standby && k.cfg.Mode.ReadsLetters() {
		k.heldRole = time.Now()
	}
	k.Role.Set(Unknown)
	k.sawTooLarge = k.sawTooLarge || closedWith(err, frame.CodeTooLarge)
	if closedWith(err, frame.CodeGoingAway) && conn.isApplicant {
		return fmt.Errorf("client: %w, probably as a guest: %w", retry.ErrDeliberate, err)
	}
	return err
}

// Traffic returns the number of bytes moved on the latest connection, or zero if its transport does not count them.
func (k *Keeper) Traffic() int64 {
	if p, ok := k.connector.latest().(transport.Progresser); ok {
		read, written := p.Progress()
		return read + written
	}
	return 0
}

// LearnRelays handles a NODE_INFO frame that the given relay has sent. Only the goroutine of Run may call it.
func (k *Keeper) LearnRelays(from handshake.Relay, payload []byte) {
	k.connector.relays.learn(from, payload)
}

// reportFailure records and reports an error that will be followed by another attempt.
func (k *Keeper) reportFailure(err error, delay time.Duration) {
	before := k.last.Swap(&err)
	k.markAttempted()
	isNew := func(kind error) bool { return errors.Is(err, kind) && (before == nil || !errors.Is(*before, kind)) }
	var warning string
	switch {
	case isNew(errCredential):
		warning = "client: Config.Credential has failed; trying again"
	case isNew(transport.ErrRejected):
		warning = "client: the connection was rejected; check the URL, the credentials and the server's certificate"
	case !k.warned && time.Since(k.offlineSince)+delay > slowLogin:
		warning = "client: cannot reach the relay, and keeps trying"
	}
	if warning != "" {
		k.warned = true
		k.cfg.Logger.Warn(warning, "err", err)
	}
	k.cfg.Logger.Debug("client: not connected", "err", err, "retry_in", delay)
	k.cfg.Trace.Disconnected(err, delay)
}

// slowLogin is how long the client may be without a relay before it logs that.
const slowLogin = 10 * time.Second

// reportLogin ends the time without a relay.
func (k *Keeper) reportLogin() {
	if k.warned {
		k.cfg.Logger.Info("client: connected to the relay", "offline_for", time.Since(k.offlineSince).Round(time.Second))
	}
	k.warned = false
}

// LoginError returns the error of client.New when its context has ended with err.
func (k *Keeper) LoginError(err error) error {
	if last := k.last.Load(); last != nil {
		return fmt.Errorf("client: could not log in: %w: %w", err, *last)
	}
	return fmt.Errorf("client: could not log in: %w", err)
}
