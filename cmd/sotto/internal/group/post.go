package group

import (
	"context"
	"errors"
	"fmt"
	"mime"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	linesInFlight = 64   // posted ahead of the relay's confirmations
	linesAhead    = 4096 // read ahead of those, so that the end of the input is noticed during an outage
)

var errTooLong = fmt.Errorf("a message is limited to %d KiB as JSON; post it as a file", maxItem>>10)

// PostOptions holds the arguments of sotto post. Without a text or files, it posts the lines of standard input.
type PostOptions struct {
	*Options
	Text  string
	Files []string
}

// CheckText returns an error if text cannot be a message.
func CheckText(text string) error {
	if !utf8.ValidString(text) || strings.ContainsRune(text, 0) {
		return errors.New("it is not UTF-8 text; convert it, or post it as a file")
	}
	return nil
}

type poster struct {
	*session
	log    *history.Log
	stored int
}

// Post posts messages, and succeeds only if the relay has stored them all.
func Post(interrupt context.Context, o *PostOptions) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	for _, path := range o.Files { // before anything is posted
		if info, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("there is no file %q; to post a text, give it with -m", path)
		} else if err != nil {
			return err
		} else if info.IsDir() {
			return fmt.Errorf("%q is a folder; post its files, or an archive of it", path)
		}
	}
	readsLines := o.Text == "" && len(o.Files) == 0
	if readsLines {
		if err := o.Console.CheckStdin(); err != nil {
			return err
		}
	}
	s.isAboutChat, s.mayLackState = true, true
	p := &poster{session: s}
	err = s.run(interrupt, func(ctx context.Context, s *session) (err error) {
		if p.log, err = s.open(ctx); err != nil {
			return err
		} else if readsLines {
			return p.postLines(ctx)
		} else if o.Text != "" {
			err = p.postNow(ctx, o.Text, nil)
		}
		for _, path := range o.Files {
			if err == nil {
				err = p.postFile(ctx, path)
			}
		}
		return err
	})
	switch {
	case err != nil && p.stored > 0:
		return fmt.Errorf("after %d stored messages: %w", p.stored, err)
	case err != nil || o.JSON:
		return err
	}
	return s.print(nil, "%s: messages stored: %d", s.record.Name, p.stored)
}

// confirm waits until the relay has stored an entry.
func (p *poster) confirm(ctx context.Context, entry *history.Pending) error {
	if err := entry.Wait(ctx); err != nil {
		return err
	}
	p.account.Watchdog.Reset()
	if p.stored++; !p.JSON {
		return nil
	}
	return p.print(map[string]string{"id": entry.ID, "status": "stored"}, "")
}

func (p *poster) postNow(ctx context.Context, text string, file *attachment) error {
	item := p.encode(text, file)
	if len(item) > maxItem {
		return errTooLong
	}
	entry, err := p.log.Post(ctx, item)
	if err != nil {
		return err
	}
	return p.confirm(ctx, entry)
}

func (p *poster) postFile(ctx context.Context, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	name := strings.ToValidUTF8(filepath.Base(path), "_")
	mediaType, _, _ := strings.Cut(mime.TypeByExtension(filepath.Ext(name)), ";")
	ref, err := files.Put(ctx, p.client, f, &files.Options{Name: name, Type: mediaType})
	if err != nil {
		return err
	}
	return p.postNow(ctx, "[File: "+name+"]", &attachment{ref.String(), name, ref.Size(), mediaType})
}

// postLines posts each line of standard input as it arrives. A fault in the input is reported once the other lines
// are stored.
func (p *poster) postLines(ctx context.Context) error {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var inputErr error // set before items is closed
	items := make(chan []byte, linesAhead)
	reading.Go(func() {
		defer close(items)
		inputErr = p.readLines(ctx, items)
	})
	var inFlight []*history.Pending
	for isOpen := true; isOpen || len(inFlight) > 0; {
		if len(inFlight) > 0 && (len(items) == 0 || len(inFlight) == linesInFlight) {
			if err := p.confirm(ctx, inFlight[0]); err != nil {
				return err
			}
			inFlight = inFlight[1:]
			continue
		}
		var item []byte
		if item, isOpen = <-items; isOpen {
			entry, err := p.log.Post(ctx, item)
			if err != nil {
				return err
			}
			inFlight = append(inFlight, entry)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	} else if p.stored == 0 && (inputErr == nil || errors.Is(inputErr, console.ErrIncomplete)) {
		return errors.New("nothing was posted, because standard input has no usable text")
	}
	return inputErr
}

// readLines encodes the lines of standard input, and skips those that cannot be messages. It holds off --timeout for
// as long as it waits for input.
func (p *poster) readLines(ctx context.Context, items chan<- []byte) error {
	lines, skipped := p.Console.Lines(ctx), 0
	for number := 0; ; {
		p.account.Watchdog.Reset()
		var l console.Line
		var ok bool
		select {
		case l, ok = <-lines:
		case <-time.After(account.PollInterval):
			continue
		case <-ctx.Done():
			return ctx.Err()
		}
		if number++; number == 1 {
			l.Text = strings.TrimPrefix(l.Text, "\uFEFF")
		}
		switch {
		case !ok && skipped > 0:
			return fmt.Errorf("%w: lines that were skipped: %d", console.ErrIncomplete, skipped)
		case !ok:
			return nil
		case l.Err != nil && l.Err != console.ErrLongLine:
			return fmt.Errorf("line %d: %w", number, l.Err)
		case l.Err == nil && strings.TrimSpace(l.Text) == "":
			continue
		}
		item := p.encode(l.Text, nil)
		err := CheckText(l.Text)
		if l.Err != nil || len(item) > maxItem {
			err = errTooLong
		}
		if err != nil {
			p.Console.Warnf("skipped line %d: %v", number, err)
			skipped++
			continue
		}
		select {
		case items <- item:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
