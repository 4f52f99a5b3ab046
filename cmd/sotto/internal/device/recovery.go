package device

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/terminal"
)

// PrintRecoveryKey prints the identity as a recovery key, and makes the identity shared.
func PrintRecoveryKey(_ context.Context, o *Options) error {
	id, file, err := o.existingIdentity()
	if err != nil {
		return err
	}
	text, err := crypto.FormatRecoveryKey(id)
	if err != nil {
		return err
	}
	o.Console.Warnf("whoever has this key can be you for good, and read the history of your groups; keep it somewhere safe")
	if !o.IsShared() {
		o.shareForRecovery(file)
	}
	return o.print(map[string]any{"address": id.Public(), "recovery_key": text}, text)
}

// shareForRecovery makes the identity shared. Otherwise its letters would be sealed to random keys as soon as it has a state
// directory, and would be lost with that directory. A failure is only a warning, since the key still recovers the identity.
func (o *Options) shareForRecovery(file string) {
	var flag string
	if o.IdentityFile != "" {
		flag = " --identity " + console.Printable(console.ShellWord(o.IdentityFile))
	}
	if err := account.SetShared(file, true); err != nil {
		o.Console.Warnf("warning: this key may not open waiting letters: %v; then run: sotto device shared on%s", err, flag)
		return
	}
	o.Console.Warnf("your identity is now shared, so that this key can open future letters; to give that up for forward secrecy, "+
		"run sotto device shared off%s", flag)
	if stateDir := file + account.StateSuffix; console.Exists(stateDir) {
		o.Console.Warnf("run sotto recv%s now, unless recv --follow is running; "+
			"until then, letters to you may need the keys in %s", flag, stateDir)
	}
}

// Restore reads a recovery key, and stores its identity.
func Restore(ctx context.Context, o *Options) error {
	read := o.readPipedKey
	if terminal.Is(o.Console.Stdin) {
		read = o.readTypedKey
	}
	text, err := read(ctx)
	if err != nil {
		return err
	}
	if input.Trim(text) == "" {
		return errors.New("no recovery key was given; type it at the prompt, or pipe it into the command")
	}
	id, err := parseKey(text)
	if err != nil {
		return err
	}
	slot, err := account.OpenSlot(o.Console, o.IdentityFile)
	if err != nil {
		return err
	}
	if !slot.Holds(id) {
		if err := o.allowReplacing(ctx, slot); err != nil {
			return err
		}
	}
	kept, err := slot.Put(id)
	if err != nil {
		return err
	}
	if saved, _ := account.ReadSettings(o.Console); saved.Relay == "" {
		o.Console.Warnf("a recovery key names no relay; to find your groups, use the same relay as before, " +
			"with sotto use URL or SOTTO_RELAY")
	}
	o.Console.Warnf("if another device still has this identity, go to that device and run sotto device shared on, " +
		"and then sotto recv; you can leave that out if sotto recv has run there since the recovery key was printed")
	return o.printStored("restored", id.Public(), slot, kept)
}

// parseKey also takes the text of an identity file, as SOTTO_IDENTITY_KEY does.
func parseKey(text string) (*crypto.Identity, error) {
	if id, err := crypto.ParseIdentity(text); err == nil {
		return id, nil
	}
	return crypto.ParseRecoveryKey(text)
}

var (
	startOfKey = regexp.MustCompile(`(?i)s[o0]tt[o0]\PL*rec[o0]very\PL*v|\b([0-9a-foil]{8}[\s-]+){4}`)
	allOfKey   = regexp.MustCompile(`(?i)\b([0-9a-z]{8}[\s-]+){9}`)
)

// IsLikeRecoveryKey reports whether a text is meant as a recovery key, even if it is damaged.
func IsLikeRecoveryKey(text string) bool { return startOfKey.MatchString(text) }

// readPipedKey returns the text of standard input.
func (o *Options) readPipedKey(ctx context.Context) (string, error) {
	const limit = 64 << 10
	var data []byte
	done := make(chan error, 1)
	go func() { // a read cannot be interrupted
		var err error
		data, err = io.ReadAll(io.LimitReader(o.Console.Stdin, limit+1))
		done <- err
	}()
	select {
	case <-ctx.Done():
		return "", console.ErrInterrupted
	case err := <-done:
		if err != nil {
			return "", fmt.Errorf("cannot read standard input: %w", err)
		}
	}
	text, err := input.Decode(data)
	if len(data) > limit {
		return "", errors.New("standard input is not a recovery key, which is one line of text")
	}
	if err != nil {
		return "", fmt.Errorf("standard input is not a recovery key: %w", err)
	}
	return text, nil
}

// readTypedKey reads further lines while the key is too short, so that the rest of a wrapped one does not go to the shell.
func (o *Options) readTypedKey(ctx context.Context) (string, error) {
	text, rest, err := terminal.ReadHidden(ctx, o.Console.Stdin.(*os.File), o.Console.Stderr, func(text string) string {
		if text == "" {
			return "What you type or paste is not shown.\r\nRecovery key: "
		}
		if _, err := parseKey(text); err == nil || allOfKey.MatchString(text) {
			return ""
		}
		return "The rest of it, or Enter: "
	})
	o.Console.Stdin, o.hasTerminal = rest, true
	if errors.Is(err, context.Canceled) {
		return "", console.ErrInterrupted
	}
	return text, err
}
