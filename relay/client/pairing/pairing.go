// Package pairing connects two parties by a short code that can be read aloud, such as
// 4821-harbor-corn. Neither needs to know the other's key, and the relay need not be trusted.
//
// One side calls [Invite], shows the code, and calls [Invitation.Wait]. The other calls [ParseCode] and
// [Join], at the same relay and with another identity. Each gets a channel whose Peer is the other's
// key. To write to each other later, they can call [ExchangeContacts].
//
// [OfferIdentity] and [ReceiveIdentity] use such a code to give a person's new device the identity of an old one.
//
// A code allows one attempt, so somebody who guesses succeeds about once in two million codes. After
// [ErrWrongCode], make a new code, and do not do so in a loop without a person who notices the failures.
//
// A client can wait for as many codes at once as the relay's limit brep-games allows, 10 by default.
package pairing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

var (
	// ErrWrongCode means that the one attempt has failed, and that the code is used up.
	ErrWrongCode = errors.New("pairing: the code was wrong, or somebody else tried it; start again with a new code")

	// ErrExpired means that nobody has redeemed an invitation in time.
	ErrExpired = errors.New("pairing: the code has expired; start again with a new code")

	// ErrNotFound means that Join has met no inviter. That does not use up the code.
	ErrNotFound = errors.New("pairing: nobody is waiting with this code; it may be used up or expired, or its number or relay may be wrong")

	// ErrUnreachable is the case of ErrNotFound in which somebody was waiting, but no channel to them opened.
	ErrUnreachable error = unreachableError{}
)

type unreachableError struct{}

func (unreachableError) Error() string {
	return "pairing: somebody was waiting, but could not be reached; if either side's token lists recipients, " +
		"use one without that list"
}

func (unreachableError) Unwrap() error { return ErrNotFound }

// A PurposeError means that [Join] has met an inviter with another Options.Purpose. That does not use up
// the code.
type PurposeError struct {
	Purpose string // the inviter's; untrusted text
}

func (e *PurposeError) Error() string {
	return fmt.Sprintf("pairing: the code was made for another purpose (%q); enter it in the program that it is meant for", e.Purpose)
}

// Options configures one side. A nil *Options selects the defaults.
type Options struct {
	// Purpose says in up to 64 bytes what the channel is for, such as the name of your application. Both
	// sides must give the same. The relay and strangers can learn it.
	Purpose string

	// Relay is the URL of the client's relay, which Invite puts in the code. Leave it empty if the joiner
	// knows where to connect.
	Relay string

	// Timeout is how long an invitation lasts, by default 10 minutes, and how long Join searches for the
	// inviter, by default 15 seconds.
	Timeout time.Duration

	// Channel configures the channel, and may be nil.
	Channel *channel.Options

	// Verified, if not nil, is called at most once for each Wait or Join, when the peer has proved that it knows the code. The
	// side that accepted the channel calls it before the side that dialed does. Channel also applies to
	// strangers who try the code, so let Channel.Direct allow only the key that Verified has reported.
	Verified func(peer crypto.PublicKey)
}

const (
	defaultLifetime = 10 * time.Minute
	defaultSearch   = 15 * time.Second
)

// An Invitation is a code that can be redeemed once. It is safe for concurrent use.
type Invitation struct {
	side     *side
	used     atomic.Bool
	redeemed atomic.Bool // Wait has succeeded, and Renew has not been called since
}

// Invite makes a code. It does not use the network: show the code, and call [Invitation.Wait] at once.
func Invite(c *client.Client, o *Options) (*Invitation, error) {
	s, err := newSide(c, inviter, newCode(), o, defaultLifetime)
	if err != nil {
		return nil, err
	}
	if o != nil && o.Relay != "" {
		u, err := parseRelay(o.Relay)
		if err != nil {
			return nil, fmt.Errorf("pairing: Options.Relay: %w", err)
		}
		s.code.Relay = u.String()
	}
	return &Invitation{side: s}, nil
}

// Code returns the code to tell the other side.
func (i *Invitation) Code() Code { return i.side.code }

// Wait waits until the code has been redeemed, and returns a channel to the joiner, which the caller
// must close. It outlasts reconnects, and restarts of a relay that keeps its key. Whatever its result,
// the code is of no use afterwards, unless [Invitation.Renew] is called.
//
// It fails with [ErrWrongCode], [ErrExpired], ctx.Err(), or an error of the channel, the client or
// its relay.
func (i *Invitation) Wait(ctx context.Context) (*channel.Channel, error) {
	if i.used.Swap(true) {
		return nil, errors.New("pairing: Wait may be called only once; call Invite for a new code")
	}
	ch, err := i.side.run(ctx)
	i.redeemed.Store(err == nil)
	return ch, err
}

// Renew allows another call of Wait with the same code, within its original lifetime. It fails unless the
// latest Wait has succeeded, so a code still ends with its first wrong attempt.
func (i *Invitation) Renew() error {
	if !i.redeemed.Swap(false) {
		return errors.New("pairing: Renew requires a successful Wait; call Invite for a new code")
	}
	i.used.Store(false)
	return nil
}

// Join redeems a code, and returns a channel to the inviter, which the caller must close. c must be
// connected to the inviter's relay; see Code.Relay.
//
// It fails with [ErrWrongCode], [ErrNotFound], a [*PurposeError], ctx.Err(), or an error of the client
// or its relay.
func Join(ctx context.Context, c *client.Client, code Code, o *Options) (*channel.Channel, error) {
	s, err := newJoiner(c, code, o)
	if err != nil {
		return nil, err
	}
	return s.run(ctx)
}

func newJoiner(c *client.Client, code Code, o *Options) (*side, error) {
	if code.words[0] == "" {
		return nil, errors.New("pairing: Join requires a Code from ParseCode")
	}
	return newSide(c, joiner, code, o, defaultSearch)
}

func newSide(c *client.Client, r role, code Code, o *Options, defaultTimeout time.Duration) (*side, error) {
	o = cmp.Or(o, &Options{})
	switch {
	case len(o.Purpose) > maxPurpose:
		return nil, fmt.Errorf("pairing: Options.Purpose has %d bytes, but the limit is %d", len(o.Purpose), maxPurpose)
	case o.Timeout < 0:
		return nil, errors.New("pairing: Options.Timeout must not be negative")
	}
	deadline := time.Now().Add(cmp.Or(o.Timeout, defaultTimeout))
	return &side{client: c, role: r, code: code, purpose: o.Purpose, options: o.Channel, verified: o.Verified, deadline: deadline}, nil
}
