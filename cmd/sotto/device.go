package main

import (
	"cmp"
	"errors"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/device"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

func deviceCommand() *cli.Command {
	link := cli.Example{Comment: "On the device that has your identity, print a code.", Line: "sotto device link"}
	join := cli.Example{Comment: "On the new device, use it.", Line: "sotto device join 4821-harbor-corn@relay.example.org"}
	yes := cli.Bool("yes", "do not ask whether the words match, and so trust whoever has the code").NoEnv()
	replace := cli.Bool("replace", "replace an existing identity without asking").NoEnv()
	const replacing = "An existing identity is replaced only if you agree. It is kept as FILE.old, with its state directory. " +
		"End the commands that use it first."
	return &cli.Command{
		Name:     "device",
		Aliases:  []string{"devices"},
		Summary:  "use your identity on another device, or recover it",
		Examples: []cli.Example{link, join},
		Description: "Devices that share an identity have the same address and groups. Each can do all that the\n" +
			"others can, and none can be removed alone. Contacts are not copied.",
		NoCommand: misplacedRecoveryKey,
		Commands: []*cli.Command{{
			Name: "link", Summary: "hand your identity to a new device, by a short code", Examples: []cli.Example{link},
			Description: "Prints a code for sotto device join. Both devices then show six words. The identity is sent only\n" +
				"if you confirm on both that they are the same. The other device becomes you for good.\n\n" +
				"Once the identity has been sent, it turns on sotto device shared at both ends.",
			Flags:  clientFlags(append([]cli.Flag{yes, peerTimeoutFlag()}, inviteFlags("")...)...),
			Action: cli.Do(parseDeviceLink, device.Link),
		}, {
			Name: "join", Summary: "get the identity of the device that shows a code", ArgsUsage: "CODE", Examples: []cli.Example{join},
			Description: "Stores the identity of the device that runs sotto device link, and remembers its relay as sotto use\n" +
				"does, unless you have chosen one.\n\n" + replacing,
			Flags:  clientFlags(yes, replace, peerTimeoutFlag()),
			Action: cli.Do(parseDeviceJoin, device.Join),
		}, {
			Name: "recovery-key", Summary: "print your identity as one line, to keep somewhere safe",
			Examples: []cli.Example{{Comment: "Print the key.", Line: "sotto device recovery-key"}},
			Description: "Whoever has the key can be you for good. sotto device restore, SOTTO_IDENTITY_KEY, the SDK and\n" +
				"the demo accept it. It brings back your groups.\n\n" +
				"The command turns on sotto device shared, so that the key also opens future letters, which then\n" +
				"have no forward secrecy. Afterwards run sotto recv once.",
			Flags:  identityFlags(),
			Action: cli.Do(parseRecoveryKey, device.PrintRecoveryKey),
		}, {
			Name: "restore", Summary: "get your identity from a recovery key",
			Examples: []cli.Example{{Comment: "Ask for the key, and store its identity.", Line: "sotto device restore"}},
			Description: "Reads the key from standard input, or asks for it without showing it. It turns on sotto device\n" +
				"shared, since the identity may still be in use elsewhere.\n\n" + replacing,
			Flags:  identityFlags(replace),
			Action: cli.Do(parseRestore, device.Restore),
		}, {
			Name: "silence", Summary: "end the notifications of your other devices until their next login",
			Examples: []cli.Example{{Comment: "Keep new messages off the screen of a lost phone.", Line: "sotto device silence"}},
			Description: "This does not stop a thief who can unlock the device: opening the page there logs in again, as you.\n" +
				"A page that is still running also goes on showing messages. Run it for each relay that you use.",
			Flags:  clientFlags(timeoutFlag()),
			Action: cli.Do(parseSilence, device.Silence),
		}, {
			Name: "shared", Summary: "show or set whether other devices use your identity", ArgsUsage: "[on|off]",
			Examples: []cli.Example{
				{Comment: "Show the setting.", Line: "sotto device shared"},
				{Comment: "Turn it on, after copying the identity file by hand.", Line: "sotto device shared on"},
			},
			Description: "If it is on, sotto recv can run on several devices at once. Each message goes to one of them: the\n" +
				"one that started last. Any of them can open it, so messages have no forward secrecy.\n\n" +
				"It must be on for all devices. It is kept in FILE.shared, next to the identity file, and is\n" +
				"always on for SOTTO_IDENTITY_KEY.",
			Flags:  identityFlags(),
			Action: cli.Do(parseShared, device.Shared),
		}},
	}
}

// identityFlags returns a command's own flags, and those of a command that uses an identity without connecting.
func identityFlags(own ...cli.Flag) []cli.Flag {
	return append(own, ownIdentityFlag(), jsonFlag())
}

// misplacedRecoveryKey returns an error that does not quote the arguments, if they look like a recovery key.
func misplacedRecoveryKey(args []string) error {
	if !device.IsLikeRecoveryKey(strings.Join(args, " ")) {
		return nil
	}
	return errors.New("that is a recovery key; give it to sotto device restore on standard input, " +
		"and remove it from your shell's history")
}

func parseDevice(cmd *cli.Context) (o *device.Options, err error) {
	o = &device.Options{
		Account: &account.Account{Console: cmd.Console, IdentityFile: cmd.String("identity")},
		JSON:    cmd.Bool("json"),
	}
	o.Identity, err = parseIdentityKey(cmd)
	return o, err
}

// checkStorable returns an error if later commands would not use an identity that is stored now.
func checkStorable(cmd *cli.Context) error {
	if identityKeyText(cmd) != "" {
		return errors.New("SOTTO_IDENTITY_KEY takes the place of the identity file; unset it, or name a file with --identity")
	}
	return nil
}

func parseDeviceLink(cmd *cli.Context) (*device.LinkOptions, error) {
	if cmd.Args().Present() {
		return nil, errors.New("link takes no arguments; on the new device, give the code to sotto device join")
	}
	return parseDeviceMeeting(cmd, nil)
}

func parseDeviceJoin(cmd *cli.Context) (*device.LinkOptions, error) {
	args := cmd.Args().Slice()
	if err := cmp.Or(pasted.Misplaced(strings.Join(args, " ")), misplacedRecoveryKey(args), checkStorable(cmd)); err != nil {
		return nil, err
	}
	code, err := parseCode(args...)
	if err != nil && len(args) > 0 {
		short, _, _ := strings.Cut(strings.Join(args, " "), "@")
		if _, err := parseCode(short); err != nil { // which may quote a word, and suggest the right one
			return nil, errors.New("the code is mistyped; check its number and both words against what sotto device link shows")
		}
	}
	if err != nil {
		return nil, err
	}
	return parseDeviceMeeting(cmd, code)
}

func parseDeviceMeeting(cmd *cli.Context, code *pairing.Code) (*device.LinkOptions, error) {
	meeting, err := parseMeeting(cmd, code, false)
	if err != nil {
		return nil, err
	}
	return &device.LinkOptions{
		Options: device.Options{Account: meeting.Account, JSON: meeting.JSON, Yes: cmd.Bool("yes"), Replace: cmd.Bool("replace")},
		Meeting: meeting,
		EnvURL:  cmd.FromEnv("relay"),
	}, nil
}

func parseRecoveryKey(cmd *cli.Context) (*device.Options, error) {
	if cmd.Args().Present() {
		return nil, errors.New("recovery-key takes no arguments; to use a key, run sotto device restore")
	}
	return parseDevice(cmd)
}

func parseRestore(cmd *cli.Context) (*device.Options, error) {
	if cmd.Args().Present() {
		return nil, errors.New("restore takes no arguments, because other users of this machine can see a command line; " +
			"type the key at the prompt, or pipe it into the command")
	}
	if err := checkStorable(cmd); err != nil {
		return nil, err
	}
	o, err := parseDevice(cmd)
	o.Replace = cmd.Bool("replace")
	return o, err
}

func parseSilence(cmd *cli.Context) (o *device.SilenceOptions, err error) {
	if cmd.Args().Present() {
		return nil, errors.New("silence takes no arguments; it applies to all other devices of your identity")
	}
	o = &device.SilenceOptions{Options: device.Options{JSON: cmd.Bool("json")}}
	o.Account, err = parseAccount(cmd)
	if err != nil {
		return nil, err
	}
	o.Timeout, err = timeout(cmd)
	return o, err
}

func parseShared(cmd *cli.Context) (*device.Options, error) {
	o, err := parseDevice(cmd)
	if err != nil || !cmd.Args().Present() {
		return o, err
	}
	shared, err := input.Bool(cmd.Args().First())
	if err != nil || cmd.NArg() > 1 {
		return nil, errors.New("shared takes on or off, or no argument to show the setting")
	}
	o.Shared = &shared
	return o, nil
}
