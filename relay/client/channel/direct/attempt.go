package direct

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

const (
	// The dialer times this many round trips, but no more after a slow one, which allows no precise start anyway.
	timedRoundTrips, slowRoundTrip = 3, time.Second

	throttleTail = 50 * time.Millisecond

	// stablePath is how long a path must last for earlier failures to be forgotten.
	stablePath = 30 * time.Second
)

// An attempt is one side of one negotiation (spec direct.md, "Negotiation"), and the path that results.
type attempt struct {
	*finder
	route   routing.Route
	conn    *endpoint.Conn
	control *channel.Channel // nil until the dialer has opened it
	theirs  *message         // the peer's offer; the listener starts with it

	connected bool // a path has resulted
}

// run makes the attempt and uses its path. It reports and returns why the channels are on the relay
// afterwards. The dialer passes a function that opens the control channel.
func (a *attempt) run(open func(context.Context) error) error {
	if !a.route.Hold() {
		return errUnused
	}
	defer a.route.Release()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancelCause(context.Background())
	defer stop(nil)
	watching.Go(func() {
		if a.endpoints.Blocks.Await(ctx, a.route.Peer()) {
			stop(errBlocked)
		}
	})
	err := a.runWithinLimits(ctx, open)
	if ctx.Err() != nil {
		err = errBlocked
	}
	if a.route.Activity().Channels > 0 || open != nil && !a.connected {
		a.fail(a.route, err)
	} else { // nothing is affected, and the peer has probably just finished
		a.route.Fail(err)
	}
	return err
}

func (a *attempt) runWithinLimits(ctx context.Context, open func(context.Context) error) error {
	trying, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.mux.Life, cancel)()
	slot, err := a.admit(trying)
	if err != nil {
		return err
	}
	stopMeasuring := measureRelay(a.route)
	c, err := a.connect(trying, open)
	relay := fallback{available: a.endpoints.Connected, rate: slot.attempted(stopMeasuring())}
	if err != nil {
		slot.release(false, err != ErrDeclined)
		return err
	}
	a.connected = true
	started := time.Now()
	err = c.carry(ctx, a.route, relay, func() { a.report(a.route, channel.Path{Direct: true, Remote: c.Remote()}) })
	needed := a.route.Activity().Channels > 0
	slot.release(!needed || time.Since(started) >= stablePath, needed)
	if err == errSilent {
		a.endpoints.Probe() // the connection to the relay may have died with it
	}
	return err
}

// admit takes a slot for the attempt. A listener that cannot tells the dialer.
func (a *attempt) admit(ctx context.Context) (s *slot, err error) {
	listens := a.theirs != nil
	pause, _ := a.limits.pause(a.route.Peer(), listenerBackoff, freeFailures)
	switch {
	case a.conn.Proxied:
		err = errProxied
	case listens && pause > 0:
		err = errLimit
	default:
		s, err = a.limits.acquire(ctx, a.conn.Context, a.route.Peer(), !listens)
	}
	if err != nil && listens {
		_ = sendMessage(ctx, a.control, message{kind: kindBusy})
	}
	return s, err
}

// connect negotiates, and returns the connection that both sides have selected.
func (a *attempt) connect(ctx context.Context, open func(context.Context) error) (*carrier, error) {
	negotiating, cancel := context.WithTimeout(ctx, negotiationTimeout)
	defer cancel()
	negotiate := a.follow
	if open != nil {
		if err := open(negotiating); err != nil {
			return nil, err
		}
		negotiate = a.lead
	}
	defer a.control.Abort()
	s, err := openSite(negotiating, a.network, a.conn, open != nil)
	if err != nil {
		return nil, err
	}
	defer s.close()
	ours, _ := a.route.Endpoints()
	err = sendMessage(negotiating, a.control, message{kind: kindOffer, endpoint: ours, hash: s.hash(), candidates: s.candidates})
	if err != nil {
		return nil, err
	}
	// Between routers, both sides may have to connect at the same moment. Behind a transfer, "go" and the first
	// SYN would wait for a time that no round trip predicts.
	a.route.Throttle(s.isBehindNAT())
	roundTrip, err := negotiate(negotiating)
	time.AfterFunc(roundTrip+throttleTail, func() { a.route.Throttle(false) })
	if err != nil {
		return nil, err
	}
	return s.connect(ctx, a.theirs, roundTrip)
}

// lead is the dialer's part after its offer. It returns the shortest round trip through the relay.
func (a *attempt) lead(ctx context.Context) (shortest time.Duration, err error) {
	theirs, err := receiveMessage(ctx, a.control, kindOffer, kindBusy)
	_, expected := a.route.Endpoints()
	switch {
	case err != nil:
		return 0, err
	case theirs.kind == kindBusy:
		return 0, errPeerLimit
	case theirs.endpoint != expected:
		return 0, routing.ErrMalformed
	}
	a.theirs, shortest = &theirs, negotiationTimeout
	for range timedRoundTrips {
		sent := time.Now()
		if err := sendMessage(ctx, a.control, message{kind: kindPing}); err != nil {
			return 0, err
		}
		if _, err := receiveMessage(ctx, a.control, kindPing); err != nil {
			return 0, err
		}
		if shortest = min(shortest, time.Since(sent)); shortest > slowRoundTrip {
			break
		}
	}
	return shortest, sendMessage(ctx, a.control, message{kind: kindGo})
}

// follow is the listener's part after its offer. It returns zero, because the listener connects at once.
func (a *attempt) follow(ctx context.Context) (time.Duration, error) {
	for range timedRoundTrips {
		m, err := receiveMessage(ctx, a.control, kindPing, kindGo)
		if err != nil || m.kind == kindGo {
			return 0, err
		}
		if err := sendMessage(ctx, a.control, m); err != nil {
			return 0, err
		}
	}
	_, err := receiveMessage(ctx, a.control, kindGo)
	return 0, err
}
