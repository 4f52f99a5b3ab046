package pairing

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

const (
	helloTimeout    = 10 * time.Second // helloTimeout counts from the match.
	exchangeTimeout = 30 * time.Second // exchangeTimeout counts from the peer's HELLO.
	maxPause        = time.Second      // between rounds

	// After a reconnect, a peer may search before it listens again.
	redials, redialPause = 10, 200 * time.Millisecond
)

// A side finds the other side of a code, and runs an exchange with it (spec pairing.md, "Meeting").
type side struct {
	client   *client.Client
	role     role
	code     Code
	purpose  string
	options  *channel.Options
	verified func(crypto.PublicKey) // may be nil
	deadline time.Time              // deadline ends the search.

	unreached error  // the latest failure to reach a matched peer
	words     string // words are the words of the latest exchange that has succeeded.
}

// run returns a channel that owns its Mux.
func (s *side) run(ctx context.Context) (*channel.Channel, error) {
	mux := channel.New(s.client, s.options)
	ch, err := s.round(ctx, mux)
	for errors.Is(err, errNoPartner) {
		retry.Sleep(ctx, time.Millisecond+mathrand.N(maxPause)) // so that the same two do not keep meeting
		ch, err = s.round(ctx, mux)
	}
	if err != nil {
		_ = mux.Close()
		return nil, err
	}
	go func() {
		<-ch.Done()
		_ = mux.Close()
	}()
	return ch, nil
}

// round meets one peer. It fails with errNoPartner if another round should follow.
func (s *side) round(ctx context.Context, mux *channel.Mux) (*channel.Channel, error) {
	service := passwire.MeetingName(s.code.number)
	listener, peer, err := s.search(ctx, mux, service)
	if err != nil {
		return nil, err
	}
	meeting, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	e := &exchange{role: s.role, code: s.code, purpose: s.purpose, own: extension.PartsOf(s.client).Identity.Public(), peer: peer}
	var ch *channel.Channel
	dials := bytes.Compare(e.own[:], peer[:]) < 0
	if dials {
		ch, err = dial(meeting, mux, peer, service)
	} else {
		e.onConfirmed = s.verified // It is called before our last message, which the dialer waits for.
		ch, err = listener.Accept(meeting)
	}
	_ = listener.Close()
	if err == nil {
		err = converse(ctx, meeting, ch, e)
	}
	switch _, isPurpose := errors.AsType[*PurposeError](err); {
	case err == nil:
		s.words = e.words()
		if dials && s.verified != nil {
			s.verified(peer)
		}
		return ch, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case s.client.Err() != nil:
		return nil, s.client.Err()
	case isPurpose, errors.Is(err, ErrWrongCode):
		return nil, err
	case e.state == confirmed:
		return nil, fmt.Errorf("pairing: the code was right, but the other side has left: %w", err)
	case e.attempted:
		return nil, ErrWrongCode
	case !errors.Is(err, errNoPartner):
		s.unreached = err
	}
	return nil, errNoPartner
}

// search returns the next peer that waits on the number, and a listener that admits only this peer.
// Each round has its own listener, so that it accepts no channel that was meant for an earlier one.
func (s *side) search(parent context.Context, mux *channel.Mux, service string) (_ *channel.Listener, _ crypto.PublicKey, err error) {
	ctx, cancel := context.WithDeadline(parent, s.deadline)
	defer cancel()
	var peer crypto.PublicKey
	searched := make(chan struct{})
	defer close(searched)
	listener, err := mux.Listen(ctx, service, func(key crypto.PublicKey) bool {
		<-searched // the peer may learn of the match first
		return key == peer
	})
	if err == nil {
		if peer, err = s.client.FindMatch(ctx, service); err == nil {
			return listener, peer, nil
		}
		_ = listener.Close()
	}
	switch refusal, isRefusal := errors.AsType[*client.RefusedError](err); {
	case parent.Err() != nil:
		err = parent.Err()
	case errors.Is(err, endpoint.ErrInUse):
		err = errors.New("pairing: this client is already waiting on the code's number; the two sides need different identities")
	case isRefusal && refusal.Code == frame.CodeQuota:
		err = fmt.Errorf("pairing: this client is waiting for too many codes at once: %w", err)
	case ctx.Err() == nil:
		err = fmt.Errorf("pairing: cannot search for the other side: %w", err)
	case s.role == inviter:
		err = ErrExpired
	case extension.PartsOf(s.client).IsOffline():
		err = errors.New("pairing: no connection to the relay; the code is not used up, so try again")
	case s.unreached != nil:
		err = fmt.Errorf("%w (%v)", ErrUnreachable, s.unreached)
	default:
		err = ErrNotFound
	}
	return nil, crypto.PublicKey{}, err
}

func dial(ctx context.Context, mux *channel.Mux, peer crypto.PublicKey, service string) (*channel.Channel, error) {
	ch, err := mux.Dial(ctx, peer, service)
	for i := 0; i < redials && errors.Is(err, channel.ErrNotHere); i++ {
		retry.Sleep(ctx, redialPause)
		ch, err = mux.Dial(ctx, peer, service)
	}
	return ch, err
}

// converse carries the messages of e over ch, and ends ch if they fail. The peer's HELLO must arrive
// before meeting is done.
func converse(ctx, meeting context.Context, ch *channel.Channel, e *exchange) error {
	_, _ = rand.Read(e.nonce[:]) // it never fails
	_, _ = rand.Read(e.seed[:])
	err := ch.Send(meeting, e.hello())
	if err == nil {
		err = step(meeting, ch, e)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, exchangeTimeout, channel.ErrTimeout)
	defer cancel()
	for err == nil && e.state != confirmed {
		err = step(ctx, ch, e)
	}
	// READY keeps an inviter that ends at once from losing CONFIRM, which would look like a wrong code.
	switch {
	case err != nil:
	case e.role == joiner:
		err = ch.Send(ctx, []byte{version})
	default:
		_, err = ch.Receive(ctx)
	}
	switch {
	case errors.Is(err, errNoPartner):
		ch.AbortAfterDelivery() // our HELLO tells a joiner why
	case err != nil:
		ch.Abort()
		return cmp.Or(context.Cause(ctx), err)
	}
	return err
}

func step(ctx context.Context, ch *channel.Channel, e *exchange) error {
	message, err := ch.Receive(ctx)
	if err != nil {
		return err
	}
	reply, err := e.receive(message)
	if reply == nil {
		return err
	}
	return ch.Send(ctx, reply)
}
