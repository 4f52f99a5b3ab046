package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
)

func sendCommand() *cli.Command {
	return &cli.Command{
		Name:      "send",
		Summary:   "send text, files or folders",
		ArgsUsage: "TO [FILE…]",
		Examples: []cli.Example{
			{Comment: "Send a text. $KEY is the recipient's address, which sotto id prints.", Line: `sotto send "$KEY" -m hello`},
			{Comment: "Send a file and a folder, and wait until they have been received.", Line: `sotto send "$KEY" report.pdf photos/ --until read`},
		},
		Description: "Sends files, or text from -m or standard input, sealed (encrypted and signed) so that only the recipient can\n" +
			"read them. TO is the name of a contact, an address, or a pairing string or link. A folder is\n" +
			"sent as one tar archive, and the FILE - is standard input, of any size and content.\n\n" +
			"It waits until each message is 'stored' for the recipient, as reported by the relay, or\n" +
			"'read', as proven by the recipient. Only 'read' shows that the recipient is online.\n" +
			"The result is 'handed' if the relay passes a message on without storing it. send warns\n" +
			"if the relay has never seen the recipient, or stores only in memory.\n\n" +
			"A file too large for one message (4 MiB) is sent in parts. If it exceeds the relay's\n" +
			"quota, the recipient must be online. Send such a file again to resume an interrupted\n" +
			"transfer. With --state, a message that gets no receipt in time is kept, and resent by\n" +
			"the next command that uses this identity. A new recipient's encryption keys come\n" +
			"from the relay, so the first message to a recipient cannot be queued offline.\n\n" +
			"MERK-BREP clients cannot read sealed messages: use --x25519 with the recipient's\n" +
			"encryption key, or --signed. A file is then one message, as large as the relay allows.\n\n" +
			"Your incoming messages are left for recv, which may run at the same time.",
		Flags: clientFlags(
			messageFlag(),
			cli.String("until", "", "wait for this `RECEIPT`: handed, stored or read (default: stored)").Choices("handed", "stored", "read"),
			cli.Verbatim("name", "send the only FILE under this `NAME` (default: its own name, or stdin for -)").Rare(),
			cli.Bool("forget-card", "forget the remembered encryption keys of TO, and treat it as a new contact").Rare(),
			cli.String("x25519", "", "encrypt to this X25519 `KEY` (hex or base64), for a recipient who uses a MERK-BREP client").Rare(),
			cli.Bool("signed", "sign without encrypting, so relays can read the message").Rare(),
			cli.Bool("clear", "neither encrypt nor sign; not for files").Rare(),
			timeoutFlag(),
		),
		Action: cli.Do(parseSend, mail.Send),
	}
}

func parseSend(cmd *cli.Context) (*mail.SendOptions, error) {
	o := &mail.SendOptions{Name: cmd.String("name"), ForgetCard: cmd.Bool("forget-card"), JSON: cmd.Bool("json")}
	if !cmd.Args().Present() {
		return nil, errors.New("TO is missing: give the recipient's name, address or pairing string")
	}
	if err := parseRecipient(o, cmd, cmd.Args().First()); err != nil {
		return nil, err
	}
	if until := cmd.String("until"); until != "" {
		for o.Until = client.Handed; o.Until.String() != until; o.Until++ {
			if o.Until == client.Read {
				return nil, fmt.Errorf("--until must be handed, stored or read, not %q", until)
			}
		}
	}
	if err := checkTextFlag(cmd, "message"); err != nil {
		return nil, err
	}
	text, textIsStdin := messageText(cmd)
	var err error
	if o.Files, err = parseFiles(cmd.Args().Tail(), o.Name, textIsStdin); err != nil {
		return nil, err
	}
	if cmd.IsSet("message") && !textIsStdin {
		o.Text = &text
	}
	o.Stdin = textIsStdin || o.Text == nil && len(o.Files) == 0
	switch isClear, isSigned := cmd.Bool("clear"), cmd.Bool("signed"); {
	case isClear && isSigned:
		return nil, errors.New("--clear and --signed cannot be used together")
	case isClear && len(o.Files) > 0:
		return nil, errors.New("--clear cannot send files; use --signed, or leave it out to encrypt them")
	case isClear:
		o.Protection = append(o.Protection, client.Clear())
	case isSigned:
		o.Protection = append(o.Protection, client.Signed())
	}
	if err := parseX25519(o, cmd.String("x25519")); err != nil {
		return nil, err
	}
	o.Unsealed = len(o.Protection) > 0 || len(o.Contacts) > 0
	o.Timeout, err = timeout(cmd)
	return o, err
}

// parseRecipient reads a name, an address or a pairing string, and chooses the relay.
func parseRecipient(o *mail.SendOptions, cmd *cli.Context, text string) error {
	to, err := book(cmd).Resolve(text)
	if err != nil {
		return cmp.Or(misplacedCode([]string{text}), misplacedCode(cmd.Args().Slice()), fmt.Errorf("TO: %w", err))
	}
	o.To, o.ToName, o.Pairing = to.Key, to.Name, to.Pairing
	o.Account, o.ViaMesh, err = parseAccountFor(cmd, to)
	return err
}

// parseX25519 reads the recipient's separate encryption key, if one is given.
func parseX25519(o *mail.SendOptions, text string) error {
	if text == "" {
		return nil
	}
	key, err := input.X25519Key(text)
	switch {
	case err != nil:
		return fmt.Errorf("--x25519: %w", err)
	case len(o.Protection) > 0:
		return errors.New("--x25519 encrypts, so it cannot be used with --signed or --clear")
	case key == o.To:
		return errors.New("--x25519 is the same as TO; give the recipient's encryption key, which is a separate key")
	}
	o.Contacts = map[crypto.PublicKey]crypto.X25519Key{o.To: key}
	return nil
}
