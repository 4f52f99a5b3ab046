package direct

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

const (
	firstAttemptDelay = time.Second

	// negotiationTimeout bounds an attempt up to the moment when both sides start to connect. It takes
	// several round trips, each of which a transfer on a slow link can stretch to seconds.
	negotiationTimeout = time.Minute
)

// service names the service that answers attempts for the listeners of one Mux.
func service(endpoint [16]byte) string { return "sotto/direct/1/" + hex.EncodeToString(endpoint[:]) }

// A finder implements routing.Finder. It decides when to make attempts, and which to answer.
type finder struct {
	mux       routing.Mux
	endpoints *endpoint.Table
	logger    *slog.Logger
	network   network
	allow     func(crypto.PublicKey) bool
	changed   func(crypto.PublicKey, channel.Path)
	limits    *limits

	// control carries the negotiations. As a Mux of its own, it is outside the application's quota and
	// always uses the relay.
	control *channel.Mux
}

func newFinder(m routing.Mux, n network, allow func(crypto.PublicKey) bool, changed func(crypto.PublicKey, channel.Path)) *finder {
	parts := extension.PartsOf(m.Client)
	return &finder{
		mux: m, endpoints: parts.Endpoints, logger: parts.Logger, network: n, allow: allow, changed: changed, limits: newLimits(),
		control: channel.New(m.Client, &channel.Options{Timeout: negotiationTimeout, MaxChannels: maxPaths, MaxChannelsPerPeer: maxPathsPerKey}),
	}
}

func (f *finder) Close() { _ = f.control.Close() }

func (f *finder) Dial(r routing.Route) {
	ctx, busy, agreed := r.Context(), r.Busy(), false
	asking := retry.Backoff{Min: firstAttemptDelay, Max: dialerBackoff.Max, Jitter: retry.NoJitter}
	for pause, wake := asking.Next(), busy; ; {
		select {
		case <-time.After(pause):
		case <-wake:
			busy = nil
		case <-ctx.Done():
			return
		}
		if pause, wake = f.limits.pause(r.Peer(), dialerBackoff, 0); pause > 0 {
			continue
		}
		// Once the peer has answered, the relay's "not here" is about the service and not about the peer.
		if r.Ping() != nil {
			return
		}
		conn, err := f.endpoints.Await(ctx)
		if err != nil {
			return
		}
		if !f.allow(r.Peer()) {
			r.Fail(errNotAllowed)
			pause, wake = asking.Next(), busy
			continue
		}
		a := &attempt{finder: f, route: r, conn: conn}
		err = a.run(func(ctx context.Context) (err error) {
			_, theirs := r.Endpoints()
			a.control, err = f.control.Dial(ctx, r.Peer(), service(theirs))
			if errors.Is(err, channel.ErrRefused) || errors.Is(err, channel.ErrNotHere) && !agreed {
				return ErrDeclined
			}
			agreed = agreed || err == nil
			return explainRelayError(err)
		})
		if err == ErrDeclined {
			return
		}
		if pause, wake = dialerBackoff.Min, conn.Context.Done(); err == errProxied {
			pause = math.MaxInt64
		}
	}
}

func (f *finder) Listen(endpoint [16]byte, ready chan<- struct{}) {
	l, err := f.control.Listen(f.mux.Life, service(endpoint), f.admits)
	for close(ready); err != nil; l, err = f.control.Listen(f.mux.Life, service(endpoint), f.admits) {
		conn, ended := f.endpoints.Await(f.mux.Life)
		if ended != nil {
			return
		}
		f.logger.Warn("direct: cannot listen for attempts, so channels stay on the relay until the next login", "err", err)
		select {
		case <-conn.Context.Done():
		case <-f.mux.Life.Done():
		}
	}
	defer l.Close()
	var answering sync.WaitGroup
	defer answering.Wait()
	for {
		control, err := l.Accept(f.mux.Life)
		if err != nil {
			return
		}
		answering.Go(func() { f.answer(control) })
	}
}

// admits reports whether a key may open a control channel. A refusal is final for the dialer, so it must not
// depend on whether the key has a channel at this moment.
func (f *finder) admits(key crypto.PublicKey) bool {
	if !f.allow(key) {
		return false
	}
	conn, err := f.endpoints.Await(f.mux.Life)
	if err == nil && conn.Proxied {
		for _, r := range f.mux.Accepted(key) {
			f.fail(r, errProxied)
		}
	}
	return err == nil && !conn.Proxied
}

// answer runs the listener's side of an attempt, and then its path.
func (f *finder) answer(control *channel.Channel) {
	defer control.AbortAfterDelivery()
	ctx, cancel := context.WithTimeout(f.mux.Life, negotiationTimeout)
	defer cancel()
	theirs, err := receiveMessage(ctx, control, kindOffer)
	if err != nil {
		return
	}
	routes := f.mux.Accepted(control.Peer())
	i := slices.IndexFunc(routes, func(r routing.Route) bool {
		_, endpoint := r.Endpoints()
		return endpoint == theirs.endpoint
	})
	conn, err := f.endpoints.Await(ctx)
	if i < 0 || err != nil {
		_ = sendMessage(ctx, control, message{kind: kindBusy})
		return
	}
	a := &attempt{finder: f, route: routes[i], conn: conn, control: control, theirs: &theirs}
	_ = a.run(nil) // it has been reported
}

// fail records and reports why the channels of r are on the relay.
func (f *finder) fail(r routing.Route, err error) {
	if r.Fail(err) {
		f.report(r, channel.Path{Err: err})
	}
}

// report tells the application about a change.
func (f *finder) report(r routing.Route, p channel.Path) {
	if f.mux.Life.Err() == nil {
		f.changed(r.Peer(), p)
	}
}

// explainRelayError turns an error of the control channel into a reason for the application.
func explainRelayError(err error) error {
	switch {
	case errors.Is(err, channel.ErrBusy):
		return errPeerLimit
	case err != nil:
		return errNoAnswer
	}
	return nil
}
