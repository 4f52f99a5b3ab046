// Package device implements sotto device, which puts one identity on several devices: by a short code, or by a recovery key.
package device

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
)

// Options holds the arguments of the commands. Those that do not connect use only the Console and the identity of the Account.
type Options struct {
	*account.Account
	JSON    bool
	Yes     bool  // do not ask whether the words match
	Replace bool  // do not ask before an identity is replaced
	Shared  *bool // the setting to remember; nil to keep it

	lines       <-chan console.Line // see terminalLines
	hasTerminal bool                // standard input is a terminal, although readTypedKey has wrapped it
}

// Shared changes whether the identity counts as shared, if it is asked to, and prints the setting.
func Shared(_ context.Context, o *Options) error {
	id, file, err := o.existingIdentity()
	if err != nil {
		return err
	}
	switch {
	case o.Shared == nil:
	case file != "":
		err = account.SetShared(file, *o.Shared)
	case !*o.Shared:
		err = errors.New("the identity in SOTTO_IDENTITY_KEY always counts as shared; save it in a file to change that")
	}
	if err != nil {
		return err
	}
	text := "shared: off (this device expects to be the only one with your identity)"
	if o.IsShared() {
		text = "shared: on (other devices may use your identity at the same time)"
	}
	return o.print(map[string]any{"address": id.Public(), "shared": o.IsShared()}, text)
}

// existingIdentity does not create a missing identity. file is empty for the one in SOTTO_IDENTITY_KEY.
func (o *Options) existingIdentity() (id *crypto.Identity, file string, err error) {
	if o.Identity != nil {
		return o.Identity, "", nil
	}
	file, err = account.IdentityPath(o.Console, o.IdentityFile)
	if err != nil {
		return nil, "", err
	}
	id, err = account.LoadIdentity(o.Console, file)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("there is no identity in %s; create one with sotto id, or get yours with sotto device join or restore", file)
	}
	return id, file, err
}

// printStored reports that this device has got an identity. kept is the new name of the previous one, or empty.
func (o *Options) printStored(kind string, key crypto.PublicKey, slot *account.Slot, kept string) error {
	fields := map[string]any{"type": kind, "address": key, "fingerprint": key.Fingerprint(), "file": slot.File}
	text := fmt.Sprintf("This device is now %v (%s).", key, key.Fingerprint())
	if kept != "" {
		fields["previous"] = kept
		text += "\nThe previous identity is kept; use it with --identity " + console.Printable(console.ShellWord(kept))
	}
	return o.print(fields, text)
}

func (o *Options) print(fields map[string]any, text string) error {
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, fields)
	}
	_, err := fmt.Fprintln(o.Console.Stdout, text)
	return err
}
