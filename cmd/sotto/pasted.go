package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/internal/terminal"
)

// This file reads pasted links, and says where one of another kind belongs.

// misplacedPairing returns an error if text has a pairing string or link.
func misplacedPairing(text string) error {
	if _, ok := input.Pairing(text); ok {
		return errors.New("that is somebody's pairing string or link: give it to sotto contact add, or as the TO of sotto send")
	}
	return nil
}

// explainInvitation returns the error of sotto group join for an error of client.ParseLink.
func explainInvitation(text string, err error) error {
	if errors.Is(err, pasted.ErrIsFile) {
		return pasted.ErrIsFile
	}
	invalid := errors.New(strings.TrimPrefix(err.Error(), "client: "))
	if pasted.Misplaced(text) != nil { // it is meant as an invitation
		return invalid
	}
	return cmp.Or(misplacedPairing(text), misplacedCode([]string{text}), invalid)
}

// explainLinkToRevoke returns the error of sotto group revoke for an error of client.ParseLink.
func explainLinkToRevoke(err error) error {
	switch {
	case errors.Is(err, pasted.ErrIsFile):
		return errors.New("that is a link to a file: give it to sotto share --revoke")
	case errors.Is(err, pasted.ErrSeveral):
		return pasted.ErrSeveral
	}
	return errors.New("LINK must be a whole link, or its ID from sotto group links")
}

const (
	// pastePause is the silence that ends a pasted text, since the input may stay open.
	pastePause = 200 * time.Millisecond
	maxPaste   = 1 << 20 // bytes
)

var yesOrNo = regexp.MustCompile(`(?i)^(y|yes|n|no)$`)

// readPaste returns a text of several lines, given its first, and the input that follows it. The text ends with the
// input, with a pause, or before an answer to the question that sotto get is going to ask.
func readPaste(ctx context.Context, con *console.Console, first string, lines <-chan console.Line) (string, <-chan console.Line, error) {
	var text strings.Builder
	text.WriteString(first)
	pause, prompted := time.After(pastePause), false
	for text.Len() <= maxPaste {
		select {
		case <-ctx.Done():
			return "", nil, console.ErrInterrupted
		case <-pause:
			_, err := pasted.Find(text.String(), pasted.File)
			if err != pasted.ErrDamaged || prompted || !terminal.Is(con.Stdin) {
				return text.String(), lines, nil
			}
			prompted = true // a terminal holds back the last line of a paste
			fmt.Fprint(con.Stderr, "\nThe link is incomplete. Paste any rest of it, and press Enter: ")
		case line, ok := <-lines:
			if !ok || line.Err != nil {
				return text.String(), lines, line.Err
			}
			if yesOrNo.MatchString(input.Trim(line.Text)) {
				return text.String(), prepend(ctx, line, lines), nil
			}
			text.WriteString("\n" + line.Text)
			pause = time.After(pastePause)
		}
	}
	return "", nil, errors.New("standard input has more than 1 MiB; give only the code or the link")
}

// prepend returns a channel that has first, and then the lines of rest.
func prepend(ctx context.Context, first console.Line, rest <-chan console.Line) <-chan console.Line {
	all := make(chan console.Line)
	go func() {
		defer close(all)
		for line, ok := first, true; ok; line, ok = <-rest {
			select {
			case all <- line:
			case <-ctx.Done():
				return
			}
		}
	}()
	return all
}

// protectPastedText quotes a pasted link's text as a mail does, if it begins with a dash, as lists do.
func protectPastedText(args []string) []string {
	if len(args) < 2 || !slices.Contains([]string{"get", "group", "groups"}, args[1]) {
		return args
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if strings.HasPrefix(arg, "-") && !flagWithValue.MatchString(arg) && pasted.Misplaced(arg) != nil {
			args[i] = "> " + arg
		}
	}
	return args
}

var flagWithValue = regexp.MustCompile(`^--?[\w-]+=`)
