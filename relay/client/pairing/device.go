package pairing

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// PurposeDevice is the purpose of the codes of [OfferIdentity], as a [*PurposeError] reports it.
const PurposeDevice = "sotto/device/1"

var (
	// ErrDeclined means that the user of this device has not confirmed. The identity was not sent.
	ErrDeclined = errors.New("pairing: linking was declined on this device, and the identity was not sent")

	// ErrPeerDeclined means that the user of the other device has not confirmed. The identity was not sent.
	ErrPeerDeclined = errors.New("pairing: linking was declined on the other device, and the identity was not sent")

	// ErrUnconfirmed means that the identity was sent, but that the new device has not reported storing it. It may have it.
	ErrUnconfirmed = errors.New("pairing: the identity was sent, but the new device has not reported that it has stored it")
)

const (
	offerWarning = "The other device will become you, for good: it can read your groups and new messages and write as you, " +
		"and it cannot be removed later. Go on only if it is your own, is in front of you, and shows the same words."
	receiveWarning = "This device will use the identity of the other one. If that is somebody else's, they can read what you " +
		"write and receive with it. Go on only if the other device is your own, and shows the same words."
)

// A Question is what a user must see before an identity moves.
type Question struct {
	Words    string           // six words, separated by spaces; the two devices must show the same
	Warning  string           // what agreeing means for this side, in English; show it or a translation
	Identity crypto.PublicKey // the identity that is to move
}

// A Confirm shows a Question, and reports whether the user has compared the words and agrees. Never agree in the user's
// place: anybody who has seen or guessed the code could then take the identity, or plant their own. ctx ends if the other
// side declines or goes away, and after ten minutes.
type Confirm func(ctx context.Context, q Question) (bool, error)

// An Offer is a code by which one new device can get a client's identity. It is safe for concurrent use.
type Offer struct{ invitation *Invitation }

// OfferIdentity makes a code that links a new device to the identity of c. It does not use the network: show the code, and
// call [Offer.HandOver] at once. o may be nil, and its Purpose must be empty.
//
// If c is connected to a private relay that admits guests, the code has a longer number, and a [Code.Pass] that works for the
// first ten minutes of HandOver.
func OfferIdentity(c *client.Client, o *Options) (*Offer, error) {
	o, err := deviceOptions(o)
	if err != nil {
		return nil, err
	}
	invitation, err := Invite(c, o)
	if err != nil {
		return nil, err
	}
	if canRegisterPass(c) {
		invitation.side.code.number = newPassNumber()
	}
	return &Offer{invitation}, nil
}

// Code returns the code to enter on the new device.
func (o *Offer) Code() Code { return o.invitation.Code() }

// HandOver waits for the new device, calls confirm, and sends the identity if the users of both devices have agreed. It
// returns nil only when the new device has stored it. Both devices need client.Config.SharedIdentity, so set it on
// this device before the call. HandOver may be called only once.
//
// It fails with [ErrDeclined], [ErrPeerDeclined], [ErrUnconfirmed], the error of confirm, or as [Invitation.Wait] does.
// After any error but ErrUnconfirmed, the identity has not left this device.
func (o *Offer) HandOver(ctx context.Context, confirm Confirm) error {
	if confirm == nil {
		return errors.New("pairing: HandOver requires a function that asks the user")
	}
	if o.invitation.used.Swap(true) {
		return errors.New("pairing: HandOver may be called only once; call OfferIdentity for a new code")
	}
	side := o.invitation.side
	defer side.withdrawPass(ctx)
	if err := side.registerPass(ctx); err != nil {
		return err
	}
	ch, err := side.run(ctx)
	if err != nil {
		return err
	}
	id := extension.PartsOf(side.client).Identity
	return runHandover(ctx, ch, func(ctx context.Context, h *handover) error {
		if err := h.ask(ctx, confirm, Question{Words: side.words, Warning: offerWarning, Identity: id.Public()}); err != nil {
			return err
		}
		if _, err := h.receive(ctx, kindAccept); err != nil {
			return err
		}
		if err := h.send(ctx, kindIdentity, crypto.FormatIdentity(id)); err != nil {
			return err
		}
		if _, err := h.receive(ctx, kindStored); err != nil {
			return unconfirmed(err)
		}
		return nil
	})
}

// unconfirmed does not wrap its cause, which could claim that the identity was not sent.
func unconfirmed(cause error) error {
	if errors.Is(cause, ErrPeerDeclined) {
		return ErrUnconfirmed
	}
	return fmt.Errorf("%w: %v", ErrUnconfirmed, cause)
}

// ReceiveIdentity redeems the code of an [Offer], and calls confirm. If the users of both devices agree, it calls store with
// the identity, which must be saved durably before store returns nil. It returns nil if store did, even if the old device can
// no longer be told. Ask before the call whether an existing identity may be replaced.
//
// c must be connected to the relay of the code with another identity, usually a temporary one; see [Code.Pass] if the relay is
// private. o may be nil, and its Purpose must be empty.
//
// It fails with [ErrDeclined], [ErrPeerDeclined], the error of confirm or store, or as [Join] does.
func ReceiveIdentity(
	ctx context.Context, c *client.Client, code Code, confirm Confirm, store func(*crypto.Identity) error, o *Options,
) error {
	if confirm == nil || store == nil {
		return errors.New("pairing: ReceiveIdentity requires a function that asks the user, and one that stores the identity")
	}
	o, err := deviceOptions(o)
	if err != nil {
		return err
	}
	side, err := newJoiner(c, code, o)
	if err != nil {
		return err
	}
	ch, err := side.run(ctx)
	if err != nil {
		return err
	}
	return runHandover(ctx, ch, func(ctx context.Context, h *handover) error {
		if err := h.ask(ctx, confirm, Question{Words: side.words, Warning: receiveWarning, Identity: ch.Peer()}); err != nil {
			return err
		}
		if err := h.send(ctx, kindAccept, ""); err != nil {
			return err
		}
		text, err := h.receive(ctx, kindIdentity)
		if err != nil {
			return err
		}
		id, err := decodeIdentity(text, ch.Peer())
		if err != nil {
			return err
		}
		if err := store(id); err != nil {
			return err
		}
		_ = ch.Send(context.WithoutCancel(ctx), []byte{kindStored}) // the old device reports it if this does not arrive
		return nil
	})
}

func decodeIdentity(text string, peer crypto.PublicKey) (*crypto.Identity, error) {
	id, err := crypto.ParseIdentity(text)
	switch {
	case err != nil || crypto.FormatIdentity(id) != text:
		return nil, errors.New("pairing: the other device has sent an invalid identity")
	case id.Public() != peer:
		return nil, errors.New("pairing: the other device has sent another identity than its own")
	}
	return id, nil
}

func deviceOptions(o *Options) (*Options, error) {
	own := *cmp.Or(o, &Options{})
	if own.Purpose != "" {
		return nil, errors.New("pairing: Options.Purpose must be empty, because linking a device has a purpose of its own")
	}
	own.Purpose = PurposeDevice
	return &own, nil
}
