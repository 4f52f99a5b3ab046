package contact

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

// PairOptions holds the arguments of sotto pair.
type PairOptions struct {
	*Options // of its Contact only the Name, which may be empty
	Meeting  *meet.Options
	As       string // the name that the user suggests for themselves

	Usual       *account.Account // where sotto recv looks without flags
	UsualIsHome bool             // the peer is to write to Usual, which is not the relay of the meeting
	HasEnvRelay bool             // SOTTO_RELAY is set
}

// Pair exchanges contacts with the holder of a code.
func Pair(ctx context.Context, o *PairOptions) error {
	holder, err := o.Book.Prepare(ctx, o.Contact.Name)
	if err != nil {
		return err
	}
	if holder.Name != "" {
		o.Book.Console.Warnf("%s is a contact already; if the other side has another key, it does not get that name", holder.Label())
	}
	own, peer := pairing.Contact{Name: o.As}, pairing.Contact{}
	if o.UsualIsHome {
		if own.Pairing, err = o.Usual.FetchPairing(ctx, o.Meeting.Timeout); err != nil {
			return err
		}
	}
	err = o.Meeting.Run(ctx, pairing.PurposeContact, func(ctx context.Context, c *client.Client, ch *channel.Channel) (err error) {
		if !o.UsualIsHome {
			if own.Pairing, err = o.Meeting.Pairing(ctx, c); err != nil {
				ch.Abort()
				return err
			}
		}
		peer, err = pairing.ExchangeContacts(ctx, ch, own)
		return err
	})
	if err != nil {
		return err
	}
	defer o.warnOfRelays(own.Pairing, peer.Pairing)
	return o.save(context.WithoutCancel(ctx), peer) // the other side has saved its half
}

// save adds the peer to the contacts, and prints the result.
func (o *PairOptions) save(ctx context.Context, peer pairing.Contact) error {
	c := account.Contact{Name: o.Contact.Name, Key: peer.Pairing.Key, Pairing: new(o.reachable(peer.Pairing))}
	name, err := o.Book.SavePeer(ctx, c, peer.Name)
	switch {
	case errors.Is(err, account.ErrNameTaken):
		err = fmt.Errorf("--name: %w, so the other side is saved as %s; give it another name with sotto contact add NAME %s",
			err, console.Quote(name), console.ShellWord(name))
	case err != nil:
		return fmt.Errorf("paired, but not saved: %w; then run: sotto contact add NAME %s", err, console.ShellWord(c.KeyText()))
	case c.Name == "" && peer.Name != "" && name != peer.Name:
		o.Book.Console.Warnf("the other side calls itself %s, but has the name %s in your contacts",
			console.Quote(peer.Name), console.Quote(name))
	}
	c.Name = name
	result := struct {
		Type string `json:"type"`
		record
	}{"contact", newRecord(c)}
	return cmp.Or(o.print(result, "%s: paired, with the fingerprint %s; write with: sotto send %s -m hello", c.Label(), result.Fingerprint, console.ShellWord(name)), err)
}

// reachable corrects the pairing of a peer who runs the relay of the meeting, and knows it by a
// loopback address.
func (o *PairOptions) reachable(p crypto.Pairing) crypto.Pairing {
	if theirs, err := account.ParseRemote("", p.URL(), ""); err == nil && theirs.IsLoopback() && o.Meeting.IsWeb() && o.Meeting.ExpectsKey(p.Relay) {
		if here, err := o.Meeting.Locate(p); err == nil {
			return here
		}
	}
	return p
}

// warnOfRelays says what it takes to receive and to send, if commands without flags would not do.
func (o *PairOptions) warnOfRelays(own, peer crypto.Pairing) {
	isUsual := func(p crypto.Pairing) bool { return o.Usual.IsAt(p.URL()) || o.Usual.ExpectsKey(p.Relay) }
	if !isUsual(own) {
		remedy := "run"
		if o.HasEnvRelay {
			remedy = "unset SOTTO_RELAY and run"
		}
		o.Book.Console.Warnf("your contact will write to you at %s, but sotto recv looks at %s; to change that, %s: %s", o.Meeting.Address, o.Usual.Address, remedy, o.Meeting.UseCommand())
	} else if o.HasEnvRelay && !isUsual(peer) {
		o.Book.Console.Warnf("your contact receives at %s, but sotto send prefers SOTTO_RELAY; unless the two are linked, unset it and run: %s", peer.URL(), o.Usual.UseCommand())
	}
}
