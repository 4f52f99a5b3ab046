package main

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/contact"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

func pairCommand() *cli.Command {
	return &cli.Command{
		Name:      "pair",
		Summary:   "exchange addresses with somebody, by a short code",
		ArgsUsage: "[CODE]",
		Examples: []cli.Example{
			{Comment: "Print a code for Bob, and wait until he uses it.", Line: "sotto pair --name bob"},
			{Comment: "Bob uses it, and calls you alice.", Line: "sotto pair 4821-harbor-corn@relay.example.org --name alice"},
		},
		Description: "Gives each side the other as a contact, with its address and relay. Read the code aloud or\n" +
			"send it; it works once. The two sides need different identities.\n\n" +
			"The other side will write to you at the relay of SOTTO_RELAY or sotto use. With --relay,\n" +
			"or if you have neither, that is the relay where you meet.\n\n" +
			"Pairing again updates a contact's relay, and renames it if --name is given.",
		Flags: clientFlags(append([]cli.Flag{
			cli.PersonName("name", "your `NAME` for the other side "+
				"(default: the one that it suggests, or words of its fingerprint)").NoEnv(), // SOTTO_NAME belongs to send
			cli.PersonName("as", "suggest this `NAME` for yourself"),
			peerTimeoutFlag(),
		}, inviteFlags("")...)...),
		Action: cli.Do(parsePair, contact.Pair),
	}
}

func parsePair(cmd *cli.Context) (_ *contact.PairOptions, err error) {
	o := &contact.PairOptions{Options: contactOptions(cmd), HasEnvRelay: cmd.FromEnv("relay") != ""}
	if cmd.IsSet("name") {
		if o.Contact.Name, err = account.ParseName(cmd.String("name")); err != nil {
			return nil, fmt.Errorf("--name: %w", err)
		}
		account.WarnOfChange(cmd.Console, cmd.String("name"), o.Contact.Name)
	}
	if cmd.String("as") != "" {
		if o.As, err = account.ParseName(cmd.String("as")); err != nil {
			return nil, fmt.Errorf("--as: %w", err)
		}
		account.WarnOfChange(cmd.Console, cmd.String("as"), o.As)
	}
	var code *pairing.Code
	if cmd.Args().Present() {
		if code, err = parseCode(cmd.Args().Slice()...); err != nil {
			return nil, err
		}
	}
	if o.Meeting, err = parseMeeting(cmd, code, false); err != nil {
		return nil, err
	}

	// The flags that say how to connect are meant for the relay of the meeting, not for the usual one.
	plain, err := cli.Parse(context.Background(), &cli.Command{Flags: clientFlags(), Action: cmd.Action}, cmd.Console, []string{"sotto"})
	if err != nil {
		return nil, err
	}
	if o.Usual, err = parseAccount(plain); err != nil {
		return nil, err
	}
	o.Usual.IdentityFile, o.Usual.KnownRelays, o.Usual.KeepState = o.Meeting.IdentityFile, o.Meeting.KnownRelays, o.Meeting.KeepState
	o.UsualIsHome = hasOwnRelay(plain) && !cmd.Given("relay") && o.Usual.IsWeb() && !o.Usual.IsAt(o.Meeting.Address)
	if !o.UsualIsHome && !o.Meeting.IsWeb() {
		return nil, fmt.Errorf("contacts cannot be at a %s:// relay; give its ws:// or wss:// URL as --relay", o.Meeting.URL.Scheme)
	}
	return o, nil
}
