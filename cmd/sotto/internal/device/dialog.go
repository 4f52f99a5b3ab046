package device

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/terminal"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

// canAsk reports whether somebody can both see a question and answer it.
func (o *Options) canAsk() bool {
	return (o.hasTerminal || terminal.Is(o.Console.Stdin)) && o.Console.IsTerminal
}

// checkCanConfirm fails before a code is made or used up, if the words could not be confirmed afterwards.
func (o *Options) checkCanConfirm() error {
	if o.Yes || o.canAsk() {
		return nil
	}
	return cli.Usage(errors.New("there is no terminal on which to confirm the words; run the command in one, " +
		"or add --yes if nobody else can have seen the code"))
}

// confirm is the pairing.Confirm of both sides.
func (o *Options) confirm(ctx context.Context, q pairing.Question) (bool, error) {
	if !o.Yes {
		o.discardTypeahead(ctx)
	}
	if o.JSON {
		err := console.WriteJSON(o.Console.Stdout, map[string]any{"type": "words", "words": q.Words, "address": q.Identity})
		if err != nil {
			return false, err
		}
	}
	_, err := fmt.Fprintf(o.Console.Stderr, "Both devices must show these words:\n\n    %s\n\n%s\n", q.Words, q.Warning)
	if err != nil {
		return false, err
	}
	if o.Yes {
		return true, nil
	}
	return o.ask(ctx, "Does your other device show the same words?")
}

// allowReplacing returns nil if the slot is empty, or the user agrees to replace what it has.
func (o *Options) allowReplacing(ctx context.Context, slot *account.Slot) error {
	if !slot.IsTaken || o.Replace {
		return nil
	}
	present := fmt.Sprintf("%s exists, but cannot be read as an identity", slot.File)
	if slot.Current != nil {
		present = fmt.Sprintf("this device already has the identity %.8v in %s", slot.Current.Public(), slot.File)
	}
	if !o.canAsk() {
		return fmt.Errorf("%s; add --replace to move that identity to another file, or choose a new file with --identity", present)
	}
	o.Console.Warnf("%s; it will be kept under another name, with its state", present)
	agreed, err := o.ask(ctx, "Replace it?")
	if err == nil && !agreed {
		return errors.New("nothing was changed; to have both identities, choose another file with --identity")
	}
	return err
}

// ask takes only a whole "yes" for consent, so that a stray key gives none.
func (o *Options) ask(ctx context.Context, question string) (bool, error) {
	for {
		answer, err := o.readLine(ctx, question+" [yes/no] ")
		switch word := input.Word(answer); {
		case err == io.EOF, word == "no", word == "n":
			return false, nil
		case err != nil:
			return false, err
		case word == "yes":
			return true, nil
		}
		fmt.Fprintln(o.Console.Stderr, "Type yes or no.")
	}
}

// terminalLines reads the terminal until the context of its first call ends, which outlasts those of later calls.
func (o *Options) terminalLines(ctx context.Context) <-chan console.Line {
	if o.lines == nil {
		o.lines = o.Console.Lines(ctx)
	}
	return o.lines
}

// discardTypeahead drops the lines that were typed before the words were shown, which cannot be an answer about them.
func (o *Options) discardTypeahead(ctx context.Context) {
	const quiet = 100 * time.Millisecond
	for more := true; more; {
		select {
		case _, more = <-o.terminalLines(ctx):
		case <-time.After(quiet):
			return
		}
	}
}

// readLine shows a prompt, and returns the next line of the terminal or io.EOF.
func (o *Options) readLine(ctx context.Context, prompt string) (string, error) {
	answered := o.Console.Ask(prompt)
	defer answered()
	select {
	case line, ok := <-o.terminalLines(ctx):
		if ok {
			return line.Text, line.Err
		}
	case <-ctx.Done():
	}
	fmt.Fprintln(o.Console.Stderr)
	if ctx.Err() != nil {
		return "", console.ErrInterrupted
	}
	return "", io.EOF
}
