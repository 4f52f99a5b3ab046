package main

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/share"
	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

// This file has the flags of the commands that make or redeem a code, and the functions that read them.

// inviteFlags returns the flags of a command that makes a code. expireUsage extends the help of --expire.
func inviteFlags(expireUsage string) []cli.Flag {
	return []cli.Flag{
		cli.Bool("qr", "also show the code as a QR code"),
		cli.Duration("expire", 10*time.Minute, "give up if nobody has used the code after this `TIME`"+expireUsage),
	}
}

func peerTimeoutFlag() cli.Flag {
	return cli.Duration("timeout", 2*time.Minute, "give up after this `TIME` without an answer from the relay or the other side").Rare()
}

// pastedCommand matches what surrounds a code in the line that the other side has printed.
var pastedCommand = regexp.MustCompile(`(?i)^\s*sotto\s+(get|pair|devices?\s+join)\s+|\s+--direct\s*$`)

// parseCode reads its arguments as one code, since people type spaces for its dashes.
func parseCode(args ...string) (*pairing.Code, error) {
	if len(args) == 0 {
		return nil, errors.New("CODE is missing: give the code that the other side has printed, such as 4821-harbor-corn")
	}
	code, err := pairing.ParseCode(pastedCommand.ReplaceAllString(strings.Join(args, " "), ""))
	if err != nil {
		return nil, cmp.Or(pasted.Misplaced(strings.Join(args, " ")), errors.New(strings.TrimPrefix(err.Error(), "pairing: ")))
	}
	return &code, nil
}

// misplacedCode returns an error if the arguments of a command that takes no code are one.
func misplacedCode(args []string) error {
	if _, err := pairing.ParseCode(strings.Join(args, " ")); err == nil {
		return errors.New("that is a code: give it to sotto get to receive files or text, or to sotto pair to add a contact, " +
			"or to sotto device join if it is from sotto device link")
	}
	return cmp.Or(pasted.Misplaced(strings.Join(args, " ")), misplacedRecoveryKey(args))
}

// parseMeeting reads the flags of a command that redeems code or, if that is nil, makes one. The relay is
// the code's, unless it names none or --relay is on the command line. If temporary is set, the account
// prefers a throw-away identity unless --identity is given.
func parseMeeting(cmd *cli.Context, code *pairing.Code, temporary bool) (_ *meet.Options, err error) {
	o := &meet.Options{Code: code, Expire: cmd.Duration("expire"), QR: cmd.Bool("qr"), JSON: cmd.Bool("json")}
	if code == nil && o.Expire <= 0 {
		return nil, errors.New("--expire must be greater than 0")
	}
	fromCode := code != nil && code.Relay != "" && !cmd.Given("relay")
	if !fromCode {
		o.Account, err = parseAccount(cmd)
	} else if o.Account, err = parseAccountAt(cmd, code.Relay, true); err == nil {
		o.Source = "the relay in the code"
		o.IfUnreachable = share.UnreachableRemedy(o.Remote)
	}
	if err != nil {
		return nil, err
	}
	if temporary {
		o.PreferTemporary()
	}
	o.AnyRelayKey = fromCode && o.IsAnonymous() // there is nothing to entrust to this relay
	o.Timeout, err = timeout(cmd)
	return o, err
}
