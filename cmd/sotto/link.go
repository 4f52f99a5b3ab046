package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/share"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// This file reads the arguments of share and get that concern links.

const defaultLinkLifetime = 7 * 24 * time.Hour

// refuseWith returns an error if one of the other flags is on the command line.
func refuseWith(cmd *cli.Context, flag string, others ...string) error {
	for _, other := range others {
		if cmd.Given(other) && cmd.Value(other) != false {
			return fmt.Errorf("--%s cannot be used with --%s", flag, other)
		}
	}
	return nil
}

func uploadAction(cmd *cli.Context) (func(context.Context) error, error) {
	if err := refuseWith(cmd, "link", "local", "listen", "direct"); err != nil {
		return nil, err
	}
	if cmd.String("message") != "" || !cmd.Args().Present() {
		return nil, errors.New("--link takes files or folders, and no --message; for a text, pipe it into sotto share --link -")
	}
	send, err := parseShare(cmd)
	if err != nil {
		return nil, err
	}
	if !cmd.IsSet("expire") {
		send.Expire = defaultLinkLifetime
	}
	o := &share.UploadOptions{SendOptions: send, Once: cmd.Bool("once")}
	if hasOwnRelay(cmd) {
		o.RevokeFlags = " --relay " + console.ShellWord(o.Address)
	}
	for _, flag := range []string{"relay-key", "ca", "known-relays", "identity"} {
		if cmd.Given(flag) {
			o.RevokeFlags += " --" + flag + " " + console.ShellWord(cmd.String(flag))
		}
	}
	return func(ctx context.Context) error { return share.Upload(ctx, o) }, nil
}

func revokeAction(cmd *cli.Context) (func(context.Context) error, error) {
	if err := refuseWith(cmd, "revoke", "link", "once", "expire", "qr", "message", "exclude", "name", "local", "listen", "direct"); err != nil {
		return nil, err
	}
	token, err := files.ParseToken(input.Token(cmd.String("revoke")))
	if err != nil || token == (files.Token{}) || cmd.Args().Present() {
		return nil, errors.New("--revoke takes only the code of 32 hexadecimal digits that sotto share --link has printed")
	}
	o, err := parseMeeting(cmd, nil, true)
	return func(ctx context.Context) error { return share.Revoke(ctx, o, token) }, err
}

// parseDownload reads the flags of get for a link. The relay is the link's, unless that is empty or --relay is
// on the command line. In any case it must have the key in the reference.
func parseDownload(cmd *cli.Context, o *share.GetOptions, relay string, ref files.Ref) (err error) {
	o.Options, o.Ref = &meet.Options{JSON: cmd.Bool("json") && !o.Stdout}, &ref
	if o.RelayFromLink = relay != "" && !cmd.Given("relay"); !o.RelayFromLink {
		o.Account, err = parseAccount(cmd)
	} else if _, err = account.ParseRemote("the link's relay", relay, ""); err != nil {
		return err
	} else if o.Account, err = parseAccountAt(cmd, relay, true); err == nil {
		o.Source = "the link"
	}
	if err != nil {
		return err
	}
	if cmd.Given("relay-key") && o.RelayKey != nil && *o.RelayKey != ref.Relay() {
		return errors.New("the link is for a relay with another key than --relay-key; check which is right, or leave out --relay-key")
	}
	o.RelayKey, o.KeySource, o.AnyRelayKey = new(ref.Relay()), account.KeyInLink, true
	o.Temporary = o.IdentityFile == ""
	o.Timeout, err = timeout(cmd)
	return err
}
