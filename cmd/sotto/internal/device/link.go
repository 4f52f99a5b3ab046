package device

import (
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

// LinkOptions holds the arguments of sotto device link and join.
type LinkOptions struct {
	Options
	Meeting *meet.Options // with the same Account
	EnvURL  string        // the value of SOTTO_RELAY
}

// Link makes a code, and hands the identity to the device that redeems it.
func Link(ctx context.Context, o *LinkOptions) error {
	if err := o.checkCanConfirm(); err != nil {
		return err
	}
	o.Configure = func(c *client.Config) { c.SharedIdentity = true } // for the card that share publishes
	return o.Meeting.RunClient(ctx, func(ctx context.Context, c *client.Client) error {
		options := o.pairingOptions()
		options.Relay, options.Timeout = o.Address, o.Meeting.Expire
		offer, err := pairing.OfferIdentity(c, options)
		if err != nil {
			return err
		}
		o.Console.Warnf("this code is for a device of your own, which will become you; show it to nobody else")
		if err := o.Meeting.Announce(offer.Code().String(), pairing.PurposeDevice); err != nil {
			return err
		}
		err = offer.HandOver(ctx, o.confirm)
		if err != nil && !errors.Is(err, pairing.ErrUnconfirmed) {
			return explain(err)
		}
		o.share(ctx, c) // also if it is not known whether the other device has the identity
		if err != nil {
			return explain(err)
		}
		return o.print(map[string]any{"type": "linked", "address": o.Key}, "The other device has stored your identity.")
	})
}

// share makes this device one of several. The identity has left already, so a failure is only a warning.
func (o *LinkOptions) share(ctx context.Context, c *client.Client) {
	_, file, err := o.existingIdentity()
	if err == nil && file != "" {
		err = account.SetShared(file, true)
	}
	if err != nil {
		o.Console.Warnf("warning: %v; then run: sotto device shared on", err)
	}
	ctx, cancel := context.WithTimeout(ctx, o.Meeting.Timeout)
	defer cancel()
	if err := c.PublishCard(ctx); err != nil {
		o.Console.Warnf("warning: the other device may be unable to read new mail until sotto recv has run on either: %v", err)
	}
}

// Join redeems a code, and stores the identity of the device that made it.
func Join(ctx context.Context, o *LinkOptions) error {
	if err := o.checkCanConfirm(); err != nil {
		return err
	}
	slot, err := account.OpenSlot(o.Console, o.IdentityFile)
	if err != nil {
		return err
	}
	if err := o.allowReplacing(ctx, slot); err != nil {
		return err
	}
	var key crypto.PublicKey
	var kept string
	store := func(id *crypto.Identity) (err error) {
		key = id.Public()
		kept, err = slot.Put(id)
		return err
	}
	receive := func(ctx context.Context, c *client.Client) error {
		found := o.Meeting.NoticeSearch()
		defer found()
		options := o.pairingOptions()
		options.Verified = func(crypto.PublicKey) { found() }
		return explain(pairing.ReceiveIdentity(ctx, c, *o.Meeting.Code, o.confirm, store, options))
	}

	// A temporary identity meets the other device even if this one has the same identity already. The relay's key is
	// remembered all the same, since the new identity is going to use the relay.
	o.Temporary, o.AnyRelayKey = true, false
	err = o.runWithTokenOrPass(ctx, receive)
	isLockedOut := account.IsRefusedLogin(err) && o.Status().Logins == 0 && o.Meeting.Code.Pass() == ""
	if isLockedOut && slot.Current != nil { // the relay may admit only listed keys
		o.Temporary, o.Identity = false, slot.Current // without its state directory, which is about to be moved
		err = o.Meeting.RunClient(ctx, receive)
	}
	if account.IsRefusedLogin(err) && !o.HasToken() && o.Meeting.Code.Pass() == "" {
		return fmt.Errorf("%w; this code does not admit a new device, but sotto device recovery-key on the other device and "+
			"sotto device restore here need no relay", err)
	}
	if err != nil {
		return err
	}
	o.AdoptRelay(context.WithoutCancel(ctx), o.EnvURL)
	return o.printStored("joined", key, slot, kept)
}

// runWithTokenOrPass logs in with the code's pass, if it has one and there is no token that the relay accepts.
func (o *LinkOptions) runWithTokenOrPass(ctx context.Context, do func(context.Context, *client.Client) error) error {
	token, pass := o.Token, o.Meeting.Code.Pass()
	if pass == "" || o.HasToken() {
		err := o.Meeting.RunClient(ctx, do)
		isReplaceable := pass != "" && token != "" // unlike a token in the URL or a header
		if !isReplaceable || !account.IsRefusedLogin(err) || o.Status().Logins > 0 {
			return err
		}
	}
	o.Token = pass
	defer func() { o.Token = token }()
	return o.Meeting.RunClient(ctx, do)
}

func (o *LinkOptions) pairingOptions() *pairing.Options {
	return &pairing.Options{Channel: &channel.Options{Timeout: o.Meeting.Timeout}}
}

// explain says what the errors that are peculiar to linking mean for the user.
func explain(err error) error {
	const remedy = "if the words differed, somebody else has used the code; start again with a new one"
	switch {
	case errors.Is(err, pairing.ErrDeclined):
		return fmt.Errorf("you have declined, so the identity was not sent; %s", remedy)
	case errors.Is(err, pairing.ErrPeerDeclined):
		return fmt.Errorf("the other device has declined, so the identity was not sent; %s", remedy)
	case errors.Is(err, pairing.ErrUnconfirmed):
		return errors.New("the identity was sent, but the other device has not reported that it has stored it; " +
			"check with sotto id there, and link again if it shows another address")
	}
	return err
}
