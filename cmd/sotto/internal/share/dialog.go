package share

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/terminal"
)

// This file has what sotto get shows and asks.

// maxListed is how many items of an offer are shown. Hidden names and those that are taken always are.
const maxListed = 20

// decide shows an offer, and returns nil if it is accepted. A text alone needs no consent.
func (r *receiver) decide(ctx context.Context, o *offer) error {
	if len(o.Items) == 0 {
		return nil
	}
	if err := r.showOffer(o); err != nil {
		return err
	}
	size, _ := o.totals()
	if free, known := files.FreeSpace(r.Dir); known && size > free {
		return &toldError{fmt.Errorf("no space on the disk of %s: the offer has %s, and %s are free; free some space there, or choose another --dir",
			r.Dir, console.InUnits(size), console.InUnits(free)), "the disk is too full for this offer"}
	}
	if r.Yes {
		return nil
	}
	return r.ask(ctx)
}

func (r *receiver) showOffer(o *offer) error {
	if r.JSON {
		type listed struct {
			Name    string `json:"name"`
			Kind    string `json:"kind"`
			Size    int64  `json:"size"`
			Entries int64  `json:"entries"`
			Exists  bool   `json:"exists"`
		}
		var items []listed
		for _, it := range o.Items {
			if it.Kind == kindStream {
				it.Size = -1
			}
			items = append(items, listed{string(it.Name), it.Kind, it.Size, it.Entries, r.stage.Taken(string(it.Name))})
		}
		return console.WriteJSON(r.Console.Stdout, map[string]any{"type": "offer", "size": o.size(), "items": items})
	}
	var b strings.Builder
	b.WriteString("The other side offers:\n")
	unlisted := 0
	for i, it := range o.Items {
		switch {
		case r.stage.Taken(string(it.Name)):
			fmt.Fprintf(&b, "    %v; that name exists, so it gets a numbered one\n", it)
		case i < maxListed || it.Name[0] == '.':
			fmt.Fprintf(&b, "    %v\n", it)
		default:
			unlisted++
		}
	}
	if unlisted > 0 {
		fmt.Fprintf(&b, "    and %d more\n", unlisted)
	}
	if len(o.Items) > 1 {
		fmt.Fprintf(&b, "    in all: %s\n", console.InUnits(o.size()))
	}
	_, err := io.WriteString(r.Console.Stderr, b.String())
	return err
}

// ask reads the answer from standard input.
func (r *receiver) ask(ctx context.Context) error {
	const reason = "the offer was declined"
	place := console.Printable(r.Dir)
	if place == "." {
		place = "the current folder"
	}
	defer r.Console.Ask(fmt.Sprintf("Save in %s? [y/N] ", place))()
	var answer console.Line
	answered := false
	select {
	case answer, answered = <-r.Console.Lines(ctx):
	case <-ctx.Done():
	}
	if !answered || !terminal.Is(r.Console.Stdin) { // no line break was echoed
		fmt.Fprintln(r.Console.Stderr)
	}
	switch word := input.Word(answer.Text); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case !answered || answer.Err != nil:
		return &toldError{errors.New(reason + ", because standard input has no answer; ask for a new code, and add --yes"), reason}
	case word != "y" && word != "yes":
		return errors.New(reason)
	}
	return nil
}

// showText prints the sender's text, unchanged unless it goes to a terminal.
func (r *receiver) showText(text []byte) error {
	switch {
	case len(text) == 0:
		return nil
	case r.JSON:
		return console.WriteJSON(r.Console.Stdout, map[string]any{"type": "text", "text": string(text)})
	}
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	if terminal.Is(r.Console.RawStdout) {
		for i, line := range lines {
			lines[i] = console.Printable(line)
		}
	}
	_, err := fmt.Fprintln(r.Console.Stdout, strings.Join(lines, "\n"))
	return err
}

// showSaved ignores errors, since the files are there in any case.
func (r *receiver) showSaved(o *offer, paths []string) {
	for i, path := range paths {
		if r.JSON {
			_ = console.WriteJSON(r.Console.Stdout, map[string]any{"type": "saved", "name": string(o.Items[i].Name), "path": path})
		} else {
			fmt.Fprintln(r.Console.Stdout, "saved", console.Printable(path))
		}
	}
}
