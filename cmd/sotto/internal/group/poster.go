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
	inFlight  []queued // the oldest first
	moved     error    // the relay has refused a message, because the group has left it
	refused   []string // the texts that are to be posted at the new relay
	stored    int
	omissions int
	omission  error // says what has not been posted
}

// A queued message waits for the relay's confirmation.
type queued struct {
	*history.Pending
	text string
	file *chat.File
}

// errMovedFile is not followed to the new relay, because the file's content may not be available a second time.
var errMovedFile = errors.New("the group moved to another relay while a file was being posted; post the rest again")

// run calls post when the chat is open, and waits until the relay has stored what that has posted, also after an error.
// If the group moves, it posts the refused texts at the new relay, and calls post again unless that has succeeded.
func (p *poster) run(ctx context.Context, post func(context.Context) error) error {
	isDone := false
	return p.session.run(ctx, func(ctx context.Context, s *session) error {
		err := s.open(ctx)
		if err != nil {
			return err
		}
		if isReader(s.group, s.client.Key()) { // say so before the user has typed anything
			return client.ErrReadOnly
		}
		refused := p.refused
		p.refused, p.moved = nil, nil
		for _, text := range refused {
			err = p.post(ctx, text, nil)
			if err != nil {
				return err
			}
		}
		if !isDone {
			err = post(ctx)
			isDone = err == nil
		}
		confirmErr := p.confirmAll(ctx)
		return cmp.Or(err, confirmErr, p.moved)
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

// giveBack prints texts from standard input that a reader could not post, since the user may have no other copy.
// The command is failing already, so it ignores errors.
func (p *poster) giveBack(texts ...string) {
	for _, text := range texts {
		switch {
		case text == "":
		case p.JSON:
			_ = p.print(map[string]string{"status": "refused", "text": text}, "")
		default:
			_, _ = fmt.Fprintln(p.Console.Stdout, "not posted:", console.Indented(text))
		}
	}
}

// post queues a message.
func (p *poster) post(ctx context.Context, text string, file *chat.File) error {
	if len(p.inFlight) == maxInFlight {
		err := p.confirmOldest(ctx)
		if err != nil {
			return err
		}
	}
	entry, err := p.chat.Queue(ctx, text, file)
	if err == nil {
		p.inFlight = append(p.inFlight, queued{entry, text, file})
	}
	return err
}

// confirmOldest waits until the relay has stored the oldest entry in flight.
func (p *poster) confirmOldest(ctx context.Context) error {
	entry := p.inFlight[0]
	err := entry.Wait(ctx)
	switch {
	case hasMoved(err) && entry.file != nil:
		return errMovedFile
	case err != nil && !hasMoved(err):
		return err
	}
	p.inFlight = p.inFlight[1:]
	if err != nil {
		p.moved = err
		p.refused = append(p.refused, entry.text)
		return nil
	}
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
		err := p.post(ctx, t.start, nil)
		if !errors.Is(err, client.ErrTooLarge) {
			return err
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
		err = p.post(ctx, part, nil)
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
	return p.attach(ctx, "", fileOptions(name), content)
}

func fileOptions(name string) *files.Options {
	name = strings.ToValidUTF8(name, "_")
	mediaType, _, _ := strings.Cut(mime.TypeByExtension(filepath.Ext(name)), ";")
	return &files.Options{Name: name, Type: mediaType}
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
	file, err := p.upload(ctx, o, content)
	if err != nil {
		return err
	}
	return p.post(ctx, text, file)
}

// upload stores a file. It is safe for concurrent use.
func (p *poster) upload(ctx context.Context, o *files.Options, content io.Reader) (*chat.File, error) {
	file, err := p.chat.Upload(ctx, content, o)
	switch {
	case hasMoved(err):
		return nil, errMovedFile
	case errors.Is(err, client.ErrReadOnly): // posting the text in parts would not help
		return nil, err
	case errors.Is(err, files.ErrUnsupported), errors.As(err, new(*client.RefusedError)):
		return nil, &fileRefusal{err}
	}
	return file, err
}
