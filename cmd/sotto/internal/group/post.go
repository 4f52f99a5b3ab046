package group

import (
	"context"
	"errors"
	"fmt"
	"mime"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// linesInFlight is how many lines are posted ahead of the relay's confirmations.
const linesInFlight = 64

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
	if s.staysOpen = o.Text == "" && len(o.Files) == 0; s.staysOpen {
		if err := o.Console.CheckStdin(); err != nil {
			return err
		}
	}
	p := &poster{session: s}
	err = s.run(interrupt, func(ctx context.Context, s *session) (err error) {
		if p.log, err = s.open(ctx); err != nil {
			return err
		} else if s.staysOpen {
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

func (p *poster) post(ctx context.Context, text string, file *attachment) (*history.Pending, error) {
	item := p.encode(text, file)
	if len(item) > maxItem {
		return nil, fmt.Errorf("a message is limited to %d KiB as JSON; post it as a file", maxItem>>10)
	}
	return p.log.Post(ctx, item)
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
	entry, err := p.post(ctx, text, file)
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

// postLines posts each line of standard input as it arrives. A fault in the input is reported once the lines before
// it are stored.
func (p *poster) postLines(ctx context.Context) (inputErr error) {
	var inFlight []*history.Pending
	for lines, number := p.Console.Lines(ctx), 0; lines != nil || len(inFlight) > 0; {
		if len(inFlight) > 0 && (lines == nil || len(inFlight) == linesInFlight) {
			if err := p.confirm(ctx, inFlight[0]); err != nil {
				return err
			}
			inFlight = inFlight[1:]
			continue
		}
		select {
		case l, ok := <-lines:
			p.account.Watchdog.Reset()
			if number++; number == 1 {
				l.Text = strings.TrimPrefix(l.Text, "\uFEFF")
			}
			if inputErr = l.Err; inputErr == nil && strings.TrimSpace(l.Text) != "" {
				var entry *history.Pending
				if inputErr = CheckText(l.Text); inputErr == nil {
					entry, inputErr = p.post(ctx, l.Text, nil)
				}
				if inputErr == nil {
					inFlight = append(inFlight, entry)
				}
			}
			if inputErr != nil {
				inputErr = fmt.Errorf("line %d: %w", number, inputErr)
			}
			if !ok || inputErr != nil {
				lines = nil
			}
		case <-time.After(account.PollInterval):
			p.account.Watchdog.Reset() // waiting for input does not count against --timeout
			for ; len(inFlight) > 0; inFlight = inFlight[1:] {
				if err := p.confirm(ctx, inFlight[0]); err != nil {
					return err
				}
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if inputErr == nil && ctx.Err() != nil {
		return ctx.Err()
	} else if inputErr == nil && p.stored == 0 {
		return errors.New("nothing was posted, because standard input has no text")
	}
	return inputErr
}
