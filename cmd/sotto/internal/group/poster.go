package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	maxInFlight  = 64 // entries that are posted ahead of the relay's confirmations
	maxOmissions = 10 // that the error names

	// A text that is too long for a message is attached as a file, and the message has its beginning.
	longTextName = "message.txt"
	previewBytes = 1000

	// If the relay refuses the file, the beginning and the end are posted in parts. JSON makes one at most twice as long.
	keptBytes = 200_000 // of each
	partBytes = 15_000
)

// A poster appends messages to a group's chat, in order.
type poster struct {
	*session
	inputs    *inputs
	log       *history.Log
	inFlight  []*history.Pending // the oldest first
	stored    int
	omissions int
	omission  error // says what has not been posted
}

// run calls post when the chat is open, and waits until the relay has stored what that has posted, also after an error.
func (p *poster) run(ctx context.Context, post func(context.Context) error) error {
	return p.session.run(ctx, func(ctx context.Context, s *session) (err error) {
		p.log, err = s.open(ctx)
		if err != nil {
			return err
		}
		err = post(ctx)
		return cmp.Or(err, p.confirmAll(ctx))
	})
}

// omit notes why something is not posted, although the rest is.
func (p *poster) omit(why error) {
	if p.omission == nil {
		p.omission = fmt.Errorf("%w: %w", console.ErrIncomplete, why)
	} else if p.omissions < maxOmissions {
		p.omission = fmt.Errorf("%w. Also, %w", p.omission, why)
	}
	p.omissions++
}

// post queues an item.
func (p *poster) post(ctx context.Context, item []byte) error {
	if len(p.inFlight) == maxInFlight {
		err := p.confirmOldest(ctx)
		if err != nil {
			return err
		}
	}
	entry, err := p.log.Post(ctx, item)
	if err == nil {
		p.inFlight = append(p.inFlight, entry)
	}
	return err
}

// confirmOldest waits until the relay has stored the oldest entry in flight.
func (p *poster) confirmOldest(ctx context.Context) error {
	entry := p.inFlight[0]
	err := entry.Wait(ctx)
	if err != nil {
		return err
	}
	p.inFlight = p.inFlight[1:]
	p.stored++
	p.account.Watchdog.Reset()
	if !p.JSON {
		return nil
	}
	return p.print(map[string]string{"id": entry.ID, "status": "stored"}, "")
}

func (p *poster) confirmAll(ctx context.Context) (err error) {
	for err == nil && len(p.inFlight) > 0 {
		err = p.confirmOldest(ctx)
	}
	return err
}

// postText posts a text of any length, unless it is empty.
func (p *poster) postText(ctx context.Context, t text) error {
	if t.start == "" {
		return nil
	}
	if t.rest == nil && len(t.start) <= chat.MaxSize {
		item := p.encode(t.start, nil)
		if len(item) <= chat.MaxSize {
			return p.post(ctx, item)
		}
	}
	content := io.MultiReader(strings.NewReader(t.start), cmp.Or(t.rest, io.Reader(strings.NewReader("\n"))))
	preview, _ := cutText(strings.TrimSpace(t.start), previewBytes)
	end := new(tail)
	content = io.TeeReader(content, end)
	err := p.attach(ctx, preview+"…", &files.Options{Name: longTextName, Type: "text/plain"}, content)
	refusal, isRefusal := errors.AsType[*fileRefusal](err)
	if !isRefusal {
		return err
	}
	p.Console.Warnf("posting a long text in parts, because it cannot be attached: %s", withoutPackage(refusal))
	if len(t.start) <= 2*keptBytes {
		return p.postParts(ctx, t.start)
	}
	_, err = io.Copy(io.Discard, content)
	if err != nil {
		return err
	}
	p.omit(fmt.Errorf("the middle of a long text was left out, because it cannot be attached: %s", withoutPackage(refusal)))
	beginning, _ := cutText(t.start, keptBytes)
	return p.postParts(ctx, beginning+"\n[The middle is left out.]\n"+end.text())
}

func (p *poster) postParts(ctx context.Context, text string) (err error) {
	for text != "" && err == nil {
		var part string
		part, text = cutText(text, partBytes)
		err = p.post(ctx, p.encode(part, nil))
	}
	return err
}

// A tail keeps the end of what is written to it.
type tail struct{ data []byte }

func (t *tail) Write(b []byte) (int, error) {
	if len(t.data) > 2*keptBytes {
		t.data = append(t.data[:0], t.data[len(t.data)-keptBytes:]...)
	}
	t.data = append(t.data, b...)
	return len(b), nil
}

func (t *tail) text() string {
	return strings.TrimSpace(strings.ToValidUTF8(string(t.data[max(len(t.data)-keptBytes, 0):]), ""))
}

// cutText cuts a text after at most size bytes, at a line break if there is one in the second half.
func cutText(text string, size int) (before, after string) {
	if len(text) <= size {
		return text, ""
	}
	if i := strings.LastIndexByte(text[:size], '\n'); i >= size/2 {
		return text[:i], text[i+1:]
	}
	for !utf8.RuneStart(text[size]) {
		size--
	}
	return text[:size], text[size:]
}

func (p *poster) postFile(ctx context.Context, name string, content io.Reader) error {
	name = strings.ToValidUTF8(name, "_")
	mediaType, _, _ := strings.Cut(mime.TypeByExtension(filepath.Ext(name)), ";")
	return p.attach(ctx, "", &files.Options{Name: name, Type: mediaType}, content)
}

// A fileRefusal is the reason for which the relay has not stored a file.
type fileRefusal struct{ error }

func (r *fileRefusal) Unwrap() error { return r.error }

// attach stores a file, and posts a message with it.
func (p *poster) attach(ctx context.Context, text string, o *files.Options, content io.Reader) error {
	err := p.confirmAll(ctx) // so that an upload delays no confirmation
	if err != nil {
		return err
	}
	ref, err := files.Put(ctx, p.client, content, o)
	if errors.Is(err, files.ErrUnsupported) || errors.As(err, new(*client.RefusedError)) {
		return &fileRefusal{err}
	}
	if err != nil {
		return err
	}
	file := &chat.File{Ref: ref.String(), Name: o.Name, Size: ref.Size(), Type: o.Type, Erase: chat.HideToken(p.group, ref)}
	return p.post(ctx, p.encode(text, file))
}
