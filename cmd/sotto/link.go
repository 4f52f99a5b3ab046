package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/share"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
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
	o.MayLackState = o.Temporary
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
	if cmd.Args().Present() {
		return nil, errors.New("--revoke takes only the code, the ID or the link; put a text with spaces in quotes")
	}
	code, sent, err := parseRevoked(cmd)
	if err != nil {
		return nil, err
	}
	o, err := parseMeeting(cmd, nil, true)
	if err != nil {
		return nil, err
	}
	if sent != nil && !cmd.Given("relay") && !o.IsAt(sent.Relay) {
		if o.Account, err = parseAccountAt(cmd, sent.Relay, true); err != nil {
			return nil, err
		}
		o.Source = sent.Source
		o.PreferTemporary()
	}
	if sent != nil && !cmd.Given("relay-key") {
		o.RelayKey, o.KeySource, o.AnyRelayKey = &sent.RelayKey, sent.Source, true
	}
	o.MayLackState = o.Temporary
	return func(ctx context.Context) error { return share.Revoke(ctx, o, code, sent) }, nil
}

// parseRevoked reads the value of --revoke. It returns the code, and the link's entry in the user's list if there is one.
func parseRevoked(cmd *cli.Context) (files.Token, *account.SentLink, error) {
	text := input.Token(cmd.String("revoke"))
	code, _ := files.ParseToken(text) // zero for anything else
	isCode := code != files.Token{}
	id := strings.ToLower(strings.TrimSuffix(text, ":"))
	if isCode {
		id = account.SentLinkID(fileref.IDOf(code))
	} else if !linkID.MatchString(id) {
		ref, err := fileref.Parse(text)
		switch {
		case err == pasted.ErrIsInvitation:
			return code, nil, errors.New("that is an invitation to a group: give it to sotto group revoke GROUP LINK")
		case err != nil && pasted.Misplaced(text) != nil:
			return code, nil, err
		case err != nil:
			return code, nil, errors.New("--revoke takes only the code of 32 hexadecimal digits that sotto share --link has printed, " +
				"an ID from sotto share --list, or a link")
		}
		id = account.SentLinkID(ref.ID)
	}
	links, err := account.SentLinks(cmd.Console)
	for _, l := range links {
		if l.ID() == id {
			return l.Code, l, nil
		}
	}
	if isCode { // which needs no list
		return code, nil, nil
	}
	return code, nil, cmp.Or(err, errors.New("sotto share --list has no such link: "+
		"it has expired, was revoked, or was made elsewhere; "+
		"revoke it where it was made, or give the code that sotto share --link has printed"))
}

func listAction(cmd *cli.Context) (func(context.Context) error, error) {
	err := refuseWith(cmd, "list",
		"revoke", "link", "once", "expire", "qr", "message", "exclude", "name", "local", "listen", "direct")
	if err != nil {
		return nil, err
	}
	if cmd.Args().Present() {
		return nil, errors.New("--list takes no PATH; to make a link, use --link")
	}
	return func(context.Context) error { return share.List(cmd.Console, cmd.Bool("json")) }, nil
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
	o.PreferTemporary()
	o.Timeout, err = timeout(cmd)
	return err
}
