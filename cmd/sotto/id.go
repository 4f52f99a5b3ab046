package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/crypto"
)

func (p *program) idCommand() *cli.Command {
	return &cli.Command{
		Name:  "id",
		Usage: "show your address and fingerprint",
		Description: "Prints your address and fingerprint, and creates the identity file if it is missing.\n" +
			"Others send to the address. The fingerprint is for verifying it, by phone for example.\n" +
			"Users of MERK-BREP clients also need your X25519 key to encrypt messages to you.\n\n" +
			"With --pairing it prints a pairing string, which sotto send accepts as TO. The string\n" +
			"contains your address, the relay's URL and key, and the serial number of your card\n" +
			"(your published encryption keys), so senders notice if the card is withheld.\n\n" +
			"With --state, any command that connects creates a state directory next to the identity\n" +
			"file. From then on all commands use it. Messages without a receipt are\n" +
			"resent by the next command, messages are not shown twice, the cards of contacts are\n" +
			"remembered, and old decryption keys are erased. Keep the directory with the identity:\n" +
			"without it, messages sealed to its keys cannot be read.",
		Flags: append(p.clientFlags(),
			p.boolFlag("pairing", "log in at --relay and print a pairing string"),
			p.durationFlag("timeout", 30*time.Second, "`TIME` to wait for the relay, with --pairing"),
		),
		Action: func(ctx context.Context, cmd *cli.Command) error {
			if cmd.Args().Present() {
				return usage(ctx, cmd, fmt.Errorf("id takes no arguments; remove %q", cmd.Args().First()), true)
			}
			if !cmd.Bool("pairing") {
				return failed(p.showIdentity(cmd.String("identity"), "", cmd.Bool("json")))
			}
			m, err := p.parseMeeting(cmd)
			if err != nil {
				return usage(ctx, cmd, err, true)
			}
			return failed(m.run(ctx))
		},
	}
}

func (p *program) identityFlag() cli.Flag {
	return p.stringFlag("identity", "", "your identity `FILE` (default: sotto/identity in the user's configuration directory)")
}

// showIdentity shows it with a pairing string, unless that is empty.
func (p *program) showIdentity(file, pairing string, asJSON bool) error {
	file, err := identityPath(file)
	if err != nil {
		return err
	}
	id, err := crypto.LoadOrCreateIdentity(file)
	if err != nil {
		return err
	}
	key, encryption := id.Public(), id.X25519().Public()
	x25519 := hex.EncodeToString(encryption[:]) // as MERK-BREP clients expect it
	if asJSON {
		return writeJSON(p.stdout, struct {
			Address     string `json:"address"`
			Fingerprint string `json:"fingerprint"`
			File        string `json:"file"`
			Pairing     string `json:"pairing,omitempty"`
			X25519      string `json:"x25519"`
		}{key.String(), key.Fingerprint(), file, pairing, x25519})
	}
	_, err = fmt.Fprintf(p.stdout, "address      %v\nfingerprint  %s\nfile         %s\nx25519       %s\n", key, key.Fingerprint(), printable(file), x25519)
	if pairing != "" && err == nil {
		_, err = fmt.Fprintf(p.stdout, "pairing      %s\n", pairing)
	}
	return err
}

// identityPath returns file, or the default one.
func identityPath(file string) (string, error) {
	if file != "" {
		return file, nil
	}
	file, err := configFile("identity")
	if err == nil {
		err = os.MkdirAll(filepath.Dir(file), 0o700)
	}
	if err != nil {
		return "", fmt.Errorf("%w; choose a file with --identity", err)
	}
	return file, nil
}

// configFile returns the path of a file of ours. Its directory may not exist yet.
func configFile(name string) (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "sotto", name), nil
}

// loadIdentity loads the identity of a client. Only at the default place is one
// made: where a file was named and is missing, the name is more likely wrong.
func (p *program) loadIdentity(named string) (*crypto.Identity, error) {
	file, err := identityPath(named)
	if err != nil {
		return nil, err
	}
	id, err := crypto.LoadIdentity(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	if named != "" {
		return nil, fmt.Errorf("there is no identity file %s: correct --identity, or create it with sotto id --identity %[1]s", file)
	}
	if id, err = crypto.LoadOrCreateIdentity(file); err == nil {
		p.complain("created your identity in %s; your address is %v", file, id)
	}
	return id, err
}

// loadRelayIdentity loads or creates the identity of serve. Unlike a client's, it may be accessible
// to its group, because container platforms mount secrets that way.
func loadRelayIdentity(file string, log *slog.Logger) (*crypto.Identity, error) {
	id, err := crypto.LoadSharedIdentity(file, func(mode fs.FileMode) {
		log.Warn("the identity file is accessible to its group; unless it is a mounted secret, restrict it with chmod 600",
			"file", file, "mode", fmt.Sprintf("%04o", mode))
	})
	if errors.Is(err, fs.ErrNotExist) {
		return crypto.LoadOrCreateIdentity(file)
	}
	return id, err
}
