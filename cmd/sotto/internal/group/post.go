package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/output"
	"github.com/sotto-relay/sotto/internal/input"
)

// PostOptions holds the arguments of sotto post.
type PostOptions struct {
	*Options
	Subject    string   // the first line of the text
	Text       string   // may be empty
	ReadsText  bool     // the text is all of standard input
	ReadsLines bool     // each line of standard input is a message, and there is nothing else
	Files      []string // "-" is standard input
	Name       string   // replaces the name of the only file
	Quiet      bool     // print only failures, and post nothing if standard input is empty
}

// ReadsInput reports whether the command reads standard input.
func (o *PostOptions) ReadsInput() bool {
	return o.ReadsText || o.ReadsLines || slices.Contains(o.Files, "-")
}

// Post posts messages, and succeeds only if the relay has stored them all.
func Post(ctx context.Context, o *PostOptions) error {
	if o.Quiet {
		unmute := o.Console.Mute()
		defer unmute()
	}
	s, err := o.newSession()
	if err != nil {
		return err
	}
	p := &poster{session: s, inputs: &inputs{console: o.Console}}
	err = o.checkSources(p)
	if err != nil {
		return err
	}
	s.isAboutChat, s.mayLackState = true, true
	s.prepare = func(a *account.Account) {
		a.WaitsForRelay = true
		a.Watchdog.IsPaused = func() bool { return p.inputs.isWaiting() || o.isPrinting.Load() }
	}
	ctx, stopReading := context.WithCancel(ctx)
	defer stopReading()

	if o.ReadsLines {
		err = o.postLines(ctx, p)
	} else {
		err = o.postTextAndFiles(ctx, p)
	}
	if err == nil {
		err = p.omission
	}
	switch {
	case err == errNoInput && o.Quiet:
		return nil
	case err != nil && p.stored > 0:
		return fmt.Errorf("after %d stored messages: %w", p.stored, err)
	case err != nil || o.JSON || o.Quiet:
		return err
	}
	return s.print(nil, "%s: messages stored: %d", s.record.Name, p.stored)
}

// checkSources finds mistakes before anything is posted. An alert goes without a file that is missing, as after a crash.
func (o *PostOptions) checkSources(p *poster) error {
	isAlert := o.Subject != "" || o.Quiet && (o.Text != "" || o.ReadsText)
	var usable []string
	for _, path := range o.Files {
		err := o.checkFile(path)
		switch {
		case err == nil:
			usable = append(usable, path)
		case isAlert:
			p.omit(err)
		default:
			return err
		}
	}
	o.Files = usable
	if o.ReadsInput() && !o.Quiet && o.Subject == "" { // otherwise an empty input has a meaning
		return o.Console.CheckStdin()
	}
	return nil
}

func (o *PostOptions) checkFile(path string) error {
	if path == "-" {
		return nil
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist) && (o.Text != "" || o.Subject != ""):
		return fmt.Errorf("there is no file %q; if that is part of the text, put all of it in quotes", path)
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("there is no file %q; to post a text, give it with -m", path)
	case err == nil && info.IsDir():
		return fmt.Errorf("%q is a folder; post its files, or an archive of it", path)
	}
	return err
}

// postLines posts each line of standard input as it arrives. A fault in the input is reported once the lines before it
// are stored. An input without any needs no relay.
func (o *PostOptions) postLines(ctx context.Context, p *poster) error {
	ctx, abandon := context.WithCancelCause(ctx)
	defer abandon(nil)
	lines := queueLines(ctx, p.inputs, abandon)
	var unqueued []string
	err := p.run(ctx, func(ctx context.Context) error {
		watched, stop := inBackground(ctx, p.forwards().Await)
		defer stop()
		for p.moved == nil {
			if len(lines.slots) == 0 && len(p.inFlight) > 0 {
				err := p.confirmOldest(ctx)
				if err != nil {
					return err
				}
				continue
			}
			select {
			case line, isOpen := <-lines.slots:
				if !isOpen {
					return nil
				}
				err := p.postText(ctx, text{start: line})
				if err != nil {
					unqueued = []string{line}
					return err
				}
			case err := <-watched:
				if hasMoved(err) {
					p.moved = err
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return cmp.Or(p.confirmAll(ctx), p.moved)
	})
	if errors.Is(err, errReader) {
		for range len(lines.slots) {
			unqueued = append(unqueued, <-lines.slots)
		}
		for _, entry := range p.inFlight {
			p.giveBack(entry.text)
		}
		p.giveBack(unqueued...)
	}
	if cause := context.Cause(ctx); cause != nil && cause != context.Canceled {
		return cause
	}
	if err != nil {
		return err
	}
	return lines.err
}

// postTextAndFiles waits for standard input before it connects, because there may be nothing to post.
func (o *PostOptions) postTextAndFiles(ctx context.Context, p *poster) (err error) {
	message := text{start: o.Text}
	var piped io.Reader
	var report *output.Reader
	refused := &console.RefusedLines{Console: o.Console}
	switch {
	case o.ReadsText:
		report = output.NewReader(p.inputs.stdin(ctx), refused.Add)
		message, err = readText(report)
		if err == errNoInput {
			err = explainEmptyInput(report, refused)
		}
		if err == errBinaryInput && o.Subject != "" {
			p.omit(err)
			err = nil
		}
		if errors.Is(err, input.ErrEncoding) && o.Subject != "" {
			err = nil // checkOmitted reports it once the subject is posted
		}
	case o.ReadsInput():
		piped, err = awaitContent(p.inputs.stdin(ctx))
	}
	if err != nil && (err != errNoInput || o.Quiet || o.Subject == "" && len(o.Files) == 0) {
		return err
	}
	if o.Subject != "" {
		message.start = strings.TrimSuffix(o.Subject+"\n"+message.start, "\n")
	}
	err = p.run(ctx, func(ctx context.Context) error {
		err := p.postText(ctx, message)
		for paths := o.Files; err == nil && len(paths) > 0; {
			n := countSmallFiles(paths)
			if n > 1 {
				err = p.postSmallFiles(ctx, paths[:n])
			} else {
				n = 1
				err = o.postFile(ctx, p, paths[0], piped)
			}
			paths = paths[n:]
		}
		return err
	})
	if errors.Is(err, errReader) && o.ReadsText && p.stored == 0 {
		p.giveBack(message.start)
	}
	if err == nil && report != nil {
		return checkOmitted(report, refused)
	}
	return err
}

// postFile posts the file at path, which is piped if that is "-".
func (o *PostOptions) postFile(ctx context.Context, p *poster, path string, piped io.Reader) error {
	if path == "-" {
		return p.postFile(ctx, cmp.Or(o.Name, "stdin"), piped)
	}
	name := cmp.Or(o.Name, filepath.Base(path))
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		return p.postFile(ctx, name, p.inputs.stream(ctx, func() (io.ReadCloser, error) { return os.Open(path) }))
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return p.postFile(ctx, name, f)
}
