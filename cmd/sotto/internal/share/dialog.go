package share

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/terminal"
)

// This file has what sotto get shows and asks.

// maxListed is how many items of an offer are shown. Hidden names and those that are taken always are.
const maxListed = 20

// maxQuestions bounds how often the question is repeated, since a script may give the same answer for ever.
const maxQuestions = 10

var errDeclined = errors.New("the offer was declined")

// decide shows an offer, and returns nil if it is accepted.
func (r *receiver) decide(ctx context.Context, o *offer) error {
	if err := r.showOffer(o); err != nil {
		return err
	}
	if err := r.destination.prepare(o); err != nil {
		return err
	}
	return r.consent(ctx)
}

// consent returns nil if the user accepts what has been shown.
func (r *receiver) consent(ctx context.Context) error {
	if r.Yes {
		return nil
	}
	if r.Input == nil {
		r.Input = r.Console.Lines(ctx)
	}
	for range maxQuestions {
		answer, answered := r.ask(ctx, r.Input)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !answered {
			break
		}
		switch input.Word(answer) {
		case "y", "yes":
			return nil
		case "n", "no":
			return errDeclined
		}
		fmt.Fprintln(r.Console.Stderr, "Answer y or n.")
	}
	return &slipError{"standard input has no answer to the offer", "add --yes"}
}

func (r *receiver) showOffer(o *offer) error {
	if r.JSON {
		type listed struct {
			Name    string `json:"name"`
			Kind    string `json:"kind"`
			Size    int64  `json:"size"`
			Disk    int64  `json:"disk"`
			Entries int64  `json:"entries"`
			Exists  bool   `json:"exists"`
		}
		var items []listed
		for _, it := range o.Items {
			room := it.room()
			if it.Kind == kindStream {
				it.Size, room = -1, -1
			}
			items = append(items, listed{string(it.Name), it.Kind, it.Size, room, it.Entries, r.destination.taken(string(it.Name))})
		}
		return console.WriteJSON(r.Console.Stdout, map[string]any{"type": "offer", "size": o.size(), "items": items})
	}
	var b strings.Builder
	b.WriteString("The other side offers:\n")
	unlisted := 0
	for i, it := range o.Items {
		switch {
		case r.destination.taken(string(it.Name)):
			fmt.Fprintf(&b, "    %v; that name exists, so it gets a numbered one\n", it)
		// The item may be saved under its portable name.
		case i < maxListed || it.Name[0] == '.' || files.PortableName(string(it.Name))[0] == '.':
			fmt.Fprintf(&b, "    %v\n", it)
		default:
			unlisted++
		}
	}
	if unlisted > 0 {
		fmt.Fprintf(&b, "    and %d more\n", unlisted)
	}
	if _, stream := o.split(); len(o.Items) > 1 && stream != nil {
		fmt.Fprintf(&b, "    in all: %s and a stream of unknown size\n", console.InUnits(o.room()))
	} else if len(o.Items) > 1 {
		fmt.Fprintf(&b, "    in all: %s\n", console.InUnits(o.room()))
	}
	_, err := io.WriteString(r.Console.Stderr, b.String())
	return err
}

func (r *receiver) ask(ctx context.Context, lines <-chan console.Line) (answer string, answered bool) {
	defer r.Console.Ask(r.destination.place() + "? [y/n] ")()
	var line console.Line
	select {
	case line, answered = <-lines:
	case <-ctx.Done():
	}
	if !answered || !terminal.Is(r.Console.Stdin) { // no line break was echoed
		fmt.Fprintln(r.Console.Stderr)
	}
	return line.Text, answered && line.Err == nil
}

// showText prints the sender's text, unchanged unless it goes to a terminal or to standard error.
func (r *receiver) showText(o *offer) error {
	switch {
	case len(o.Text) == 0:
		return nil
	case r.JSON:
		return console.WriteJSON(r.Console.Stdout, map[string]any{"type": "text", "text": string(o.Text)})
	}
	out, isBesideContent := r.Console.Stdout, r.Stdout && len(o.Items) > 0
	if isBesideContent {
		out = r.Console.Stderr
	}
	lines := strings.Split(strings.TrimSuffix(string(o.Text), "\n"), "\n")
	if isBesideContent || terminal.Is(r.Console.RawStdout) {
		for i, line := range lines {
			lines[i] = console.Printable(line)
		}
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return outputError(err)
}

// showSaved ignores errors, since the files are there in any case.
func (r *receiver) showSaved(o *offer, saved []archive.Saved, streamed int64) {
	_, stream := o.split()
	for _, s := range saved {
		line := map[string]any{"type": "saved", "name": s.Name, "path": s.Path}
		if stream != nil && s.Name == string(stream.Name) {
			line["size"] = streamed
		}
		if r.JSON {
			_ = console.WriteJSON(r.Console.Stdout, line)
		} else {
			fmt.Fprintln(r.Console.Stdout, "saved", console.Printable(s.Path))
		}
	}
}
