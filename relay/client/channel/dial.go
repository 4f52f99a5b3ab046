package channel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

// The intervals at which OPEN is sent again.
const (
	firstOpenInterval = time.Second
	maxOpenInterval   = 8 * time.Second
)

// The bounds of the pause between attempts; see Options.DialWait.
const (
	firstDialPause = 100 * time.Millisecond
	maxDialPause   = 2 * time.Second
)

// Dial opens a channel to the holder of key, which must be listening for service. It takes one round
// trip, and waits while the client is reconnecting. ctx has no effect after Dial has returned.
//
// It fails at once with [ErrNotHere], [ErrRefused], [ErrBusy], [ErrUnsupported] or a
// *client.RefusedError, and with [ErrTimeout] if there is no answer at all. See also Options.DialWait.
func (m *Mux) Dial(ctx context.Context, key crypto.PublicKey, service string) (*Channel, error) {
	if err := checkService(service); err != nil {
		return nil, err
	}
	attempt, cancel := context.WithTimeout(ctx, m.options.Timeout)
	defer cancel()
	defer context.AfterFunc(m.life, cancel)()
	open := dial
	if m.options.DialWait > 0 {
		open = dialPatiently
	}
	c, err := open(attempt, m.dialed, key, service)
	switch {
	case err == nil:
		return c, nil
	case m.life.Err() != nil:
		return nil, context.Cause(m.life)
	case errors.Is(err, ErrBusy), errors.Is(err, ErrNotHere): // they say more than a timeout
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		return nil, ErrTimeout
	}
	return nil, err
}

// dialPatiently dials until there is a channel, or a reason to stop waiting.
func dialPatiently(ctx context.Context, t *table, key crypto.PublicKey, service string) (*Channel, error) {
	var absentSince time.Time
	var refusal error // refusal is the error of the previous attempt.
	for pause := firstDialPause; ; pause = min(2*pause, maxDialPause) {
		c, err := dial(ctx, t, key, service)
		if err == nil {
			if err = c.awaitListener(ctx); err == nil {
				return c, nil
			}
			c.Abort()
		}
		switch {
		case errors.Is(err, ErrNotHere):
			if absentSince.IsZero() {
				absentSince = time.Now()
			}
			if time.Since(absentSince) >= t.options.DialWait {
				return nil, err
			}
		case errors.Is(err, ErrBusy), errors.Is(err, ErrRestarted):
			absentSince = time.Time{}
		case refusal != nil && ctx.Err() != nil:
			return nil, fmt.Errorf("%w: %w", refusal, err)
		default:
			return nil, err
		}
		refusal = err
		if !retry.Sleep(ctx, pause/2+rand.N(pause/2)) {
			return nil, fmt.Errorf("%w: %w", refusal, ctx.Err())
		}
	}
}

// A dialing is the entry for a handshake that we have started.
type dialing struct {
	answers chan []byte   // payloads; what does not fit is dropped
	resend  chan struct{} // resend has a capacity of one.
}

func (d *dialing) receive(_ frame.Channel, payload []byte) {
	select {
	case d.answers <- bytes.Clone(payload):
	default:
	}
}

func (d *dialing) reconnected() { chans.Signal(d.resend) }

// stop has nothing to do, since Dial watches the Mux itself.
func (d *dialing) stop(context.Context, error) {}

func dial(ctx context.Context, t *table, key crypto.PublicKey, service string) (*Channel, error) {
	if err := t.bind(ctx, t.receive); err != nil {
		return nil, err
	}
	if err := t.checkRoom(key); err != nil { // Check this before spending time on generating a key.
		return nil, err
	}
	handshake, err := protocol.NewDialer(t.endpoints.Identity, t.endpoint, key, service)
	if err != nil {
		return nil, err
	}
	id := channelID{key, handshake.ID()}
	d := &dialing{answers: make(chan []byte, 4), resend: make(chan struct{}, 1)}
	if err := t.put(id, d); err != nil {
		return nil, err
	}
	stream, err := d.run(ctx, t, handshake)
	if err != nil {
		t.remove(id, nil)
		return nil, err
	}
	return openChannel(t, id, service, stream)
}

// run sends OPEN until it has been answered.
func (d *dialing) run(ctx context.Context, t *table, handshake *protocol.Dialer) (*protocol.Stream, error) {
	t.writer.post(handshake.Open())
	interval := firstOpenInterval
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for {
		select {
		case payload := <-d.answers:
			stream, err := readAnswer(handshake, payload, t.options.Timeout)
			if !errors.Is(err, protocol.ErrInvalid) {
				return stream, err
			}
			continue
		case <-timer.C:
			interval = min(2*interval, maxOpenInterval)
		case <-d.resend:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if err := t.endpoints.Check(ctx); err != nil { // copies must not pile up while there is no connection
			return nil, err
		}
		t.writer.post(handshake.Open())
		timer.Reset(interval)
	}
}

// readAnswer returns protocol.ErrInvalid unless payload ends the handshake.
func readAnswer(handshake *protocol.Dialer, payload []byte, timeout time.Duration) (*protocol.Stream, error) {
	f, err := frame.DecodeChannel(payload)
	if err != nil {
		return nil, protocol.ErrInvalid
	}
	switch f.Kind {
	case frame.ChannelAccept:
		return handshake.Accept(time.Now(), payload, timeout)
	case frame.ChannelReject:
		if reason, ok := handshake.Rejected(payload); ok && reason == protocol.RejectBusy {
			return nil, errListenerBusy
		} else if ok {
			return nil, ErrRefused
		}
	case frame.ChannelBounce:
		code, _ := f.Bounced()
		if code == frame.CodeNotHere {
			return nil, ErrNotHere
		}
		return nil, fmt.Errorf("channel: the relay did not pass on the request: %w", &client.RefusedError{Code: code})
	}
	return nil, protocol.ErrInvalid
}
