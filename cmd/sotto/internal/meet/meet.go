// Package meet brings two commands together by a short code, for sotto share, get, pair and device. One side
// announces a code and the other redeems it. Each then has a channel to the other.
package meet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

// PurposeShare is the purpose of the codes of sotto share.
const PurposeShare = "share"

// redeemers maps a purpose to the command that redeems its codes.
var redeemers = map[string]string{
	PurposeShare:           "sotto get",
	pairing.PurposeContact: "sotto pair",
	pairing.PurposeDevice:  "sotto device join",
}

// maxBackoff is the longest wait before a reconnect. Somebody is waiting at the other end.
const maxBackoff = 3 * time.Second

// quietSearch is how long a command looks for the maker of its code before it says so.
const quietSearch = 2 * time.Second

// Options holds the arguments that commands with codes have in common.
type Options struct {
	*account.Account
	Code    *pairing.Code // the code to redeem; nil to make one
	Expire  time.Duration // of a new code
	Timeout time.Duration // for the login, and for a channel whose peer does not answer
	QR      bool
	JSON    bool

	LoopbackRemedy string // what to do if an embedded relay has a loopback address; otherwise empty

	// IfUnvisited returns advice if nobody has connected to an embedded relay, and otherwise "". It may be nil.
	IfUnvisited func() string
}

// Run logs in, makes or redeems a code, and calls do with the channel to the other side. The client
// reconnects as needed, and stays open until do has returned, even after an interrupt. do should close
// the channel. Its error is explained if it is one of the channel or the client.
func (o *Options) Run(ctx context.Context, purpose string, do func(context.Context, *client.Client, *channel.Channel) error) error {
	return o.RunClient(ctx, func(ctx context.Context, c *client.Client) error { return o.meet(ctx, c, purpose, do) })
}

// RunClient is like Run, but leaves it to do to make or redeem the code.
func (o *Options) RunClient(ctx context.Context, do func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o.BackoffMax = maxBackoff
	login := time.AfterFunc(o.Timeout, func() { cancel(context.DeadlineExceeded) })
	c, closeClient, err := o.Connect(ctx, cancel, func(err error) bool { return o.WorthRetrying(err, false) }, false)
	login.Stop()
	if err != nil {
		return err
	}
	defer closeClient()
	return o.explain(ctx, do(ctx, c))
}

// ErrWaitAgain is the result of the function given to Run if the code that it has made is to stay valid.
var ErrWaitAgain = errors.New("wait again")

func (o *Options) meet(ctx context.Context, c *client.Client, purpose string, do func(context.Context, *client.Client, *channel.Channel) error) error {
	var verified atomic.Value // the key that has proved the code; anybody can open a channel to try it
	direct := o.DirectPaths(
		func(key crypto.PublicKey) bool { return verified.Load() == key },
		func(crypto.PublicKey) account.Contact { return account.Contact{Name: "the other side"} },
	)
	options := &pairing.Options{
		Purpose:  purpose,
		Channel:  &channel.Options{Timeout: o.Timeout, Direct: direct},
		Verified: func(key crypto.PublicKey) { verified.Store(key) },
	}
	if o.Code != nil {
		found := o.NoticeSearch()
		ch, err := pairing.Join(ctx, c, *o.Code, options)
		found()
		if err != nil {
			return err
		}
		return do(ctx, c, ch)
	}
	options.Relay, options.Timeout = o.Address, o.Expire
	invitation, err := pairing.Invite(c, options)
	if err != nil {
		return err
	}
	if err := o.Announce(invitation.Code().String(), purpose); err != nil {
		return err
	}
	for {
		ch, err := invitation.Wait(ctx)
		if err != nil {
			return err
		}
		if err := do(ctx, c, ch); err != ErrWaitAgain {
			return err
		}
		if err := invitation.Renew(); err != nil {
			return err
		}
	}
}

// NoticeSearch tells the user that the command is looking for the other side, unless found is called soon.
func (o *Options) NoticeSearch() (found func()) {
	notice := time.AfterFunc(quietSearch, func() { o.Console.Warnf("looking for the other side at %s", o.Address) })
	return func() { notice.Stop() }
}

// Announce prints the command for the other side.
func (o *Options) Announce(code, purpose string) (err error) {
	command, out := o.WithDirect(redeemers[purpose]+" "+code), o.Console.RawStdout
	if o.IsLoopback() {
		remedy := cmp.Or(o.LoopbackRemedy, "choose one that both sides reach with --relay or sotto use")
		if o.LoopbackRemedy == "" && purpose == PurposeShare {
			remedy += ", or send files over the local network with sotto share --local"
		}
		o.Console.Warnf("this code works only on this machine, because its relay is at %s; %s", o.URL.Host, remedy)
	}
	if o.JSON {
		out = o.Console.Stderr
		err = console.WriteJSON(o.Console.Stdout, struct {
			Type    string    `json:"type"`
			Code    string    `json:"code"`
			Command string    `json:"command"`
			Expires time.Time `json:"expires"`
		}{"code", code, command, time.Now().Add(o.Expire).UTC().Truncate(time.Second)})
	} else {
		_, err = fmt.Fprintf(out, "On the other side, run:\n\n    %s\n\n", command)
	}
	if err == nil && o.QR {
		err = WriteQR(out, code)
	}
	return err
}

// explain says what an error of the pairing, the channel or the client means for the user.
func (o *Options) explain(ctx context.Context, err error) error {
	other, _ := errors.AsType[*pairing.PurposeError](err)
	waitedInVain := errors.Is(err, pairing.ErrExpired) || errors.Is(err, pairing.ErrNotFound) || errors.Is(err, channel.ErrTimeout)
	switch lost := o.Status().Lost; {
	case err == nil:
		return nil
	case other != nil && redeemers[other.Purpose] != "":
		return fmt.Errorf("this code is for %s; it is still valid, so give it to that command", redeemers[other.Purpose])
	case other != nil:
		return fmt.Errorf("this code is for another program, whose purpose is %q", other.Purpose)
	case errors.Is(err, pairing.ErrWrongCode):
		return errors.New("the code was wrong, or somebody else tried it; a code can be tried only once, so start again with a new one")
	case waitedInVain && lost != nil:
		return fmt.Errorf("the connection to %s was lost, and did not return in time: %w; check the network and the relay, and start again with a new code", o.Address, lost)
	case errors.Is(err, pairing.ErrExpired) && o.IfUnvisited != nil && o.IfUnvisited() != "":
		return fmt.Errorf("the code has expired, because nobody connected within %v; start again, with --expire for more time; %s", o.Expire, o.IfUnvisited())
	case errors.Is(err, pairing.ErrExpired) && !o.Temporary:
		return fmt.Errorf("the code has expired, because nobody used it within %v; it works only for another identity; "+
			"start again, with --expire for more time", o.Expire)
	case errors.Is(err, pairing.ErrExpired):
		return fmt.Errorf("the code has expired, because nobody used it within %v; start again, with --expire for more time", o.Expire)
	case errors.Is(err, pairing.ErrUnreachable):
		return fmt.Errorf("somebody was waiting with this code at %s, but could not be reached; try again, and "+
			"if either side's token lists recipients, use one without that list", o.Address)
	case errors.Is(err, pairing.ErrNotFound):
		check := "its number and its relay"
		if !o.Temporary {
			check += ", and that the two sides have different identities"
		}
		return fmt.Errorf("nobody is waiting with this code at %s: check %s; if it has expired or was tried before, ask for a new one", o.Address, check)
	case errors.Is(err, channel.ErrUnsupported):
		return fmt.Errorf("the relay at %s offers no channels to this login, and codes need them; use another relay", o.Address)
	case errors.Is(err, channel.ErrTimeout):
		return errors.New("the other side has not answered in time: it has ended, or lost its connection; start again with a new code")
	case errors.Is(err, channel.ErrAborted), errors.Is(err, channel.ErrPeerClosed):
		return errors.New("the other side has given up; see its output, and start again with a new code")
	}
	return o.Explain(ctx, err)
}
