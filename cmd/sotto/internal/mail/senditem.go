package mail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/output"
	"github.com/sotto-relay/sotto/relay/client"
)

// An item is a text or a file to send.
type item struct {
	kind, name string // kind is text or file
	text       string
	path       string   // of a regular file
	spool      *os.File // the content of a stream or folder
	size       int64    // of a file
	isStream   bool     // the size was unknown until it had been read
}

// maxUnsealedText bounds what is read before the relay has told its limit.
const maxUnsealedText = 128 << 20

// isLarge reports whether the item may exceed a default frame once it has its name and signatures.
func (it item) isLarge() bool {
	return it.size+int64(len(it.text)+len(it.name)) > console.MaxMessage-1024
}

// content returns the item as one message, or client.ErrTooLarge for a file over the limit.
func (it item) content(limit int) (_ client.Content, err error) {
	var data []byte
	switch {
	case it.kind == "text":
		return client.Text(it.text), nil
	case it.size > int64(limit):
		return client.Content{}, client.ErrTooLarge
	case it.spool != nil:
		data, err = io.ReadAll(io.NewSectionReader(it.spool, 0, it.size))
	default:
		data, err = readUnchanged(it.path, limit)
	}
	return client.File(it.name, data), err
}

// readUnchanged returns the content of a regular file. Like a transfer in parts, it reads the file twice,
// so that it never returns a mixture of two versions, and ignores what is appended meanwhile.
func readUnchanged(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() > int64(limit) {
		return nil, client.ErrTooLarge
	}
	return readTwice(f, info.Size())
}

func readTwice(r io.ReaderAt, size int64) ([]byte, error) {
	data, again := make([]byte, size), crc32.NewIEEE()
	n, err := r.ReadAt(data, 0)
	if err == nil || err == io.EOF {
		_, err = io.Copy(again, io.NewSectionReader(r, 0, size))
	}
	if err == nil && (n < len(data) || again.Sum32() != crc32.ChecksumIEEE(data)) {
		return nil, client.ErrFileChanged
	}
	return data, err
}

// load checks everything that is to be sent. The caller removes the spools of the items, even
// after an error.
func (s *sender) load(ctx context.Context) (items []item, _ error) {
	if s.Stdin {
		limit := console.MaxMessage
		if s.Unsealed {
			limit = maxUnsealedText
		}
		text, err := s.Console.ReadStdinUpTo(ctx, limit)
		if err != nil {
			return nil, err
		}
		s.Text = &text
	}
	if s.Text != nil {
		text, err := output.TextIfGarbled(*s.Text)
		if s.Stdin {
			text = console.TrimLineBreak(text)
		}
		switch {
		case errors.Is(err, output.ErrBinary):
			return nil, errors.New("the text is binary data; send it as a file, with sotto send TO -, " +
				"or convert it with iconv if it is UTF-16 without a byte order mark")
		case err != nil:
			return nil, fmt.Errorf("the text was not sent: %w", err)
		case text == "":
			return nil, errors.New("the text is empty, so nothing was sent; give text with -m or on standard input")
		}
		items = append(items, item{kind: "text", name: "the text", text: text})
	}
	for _, path := range s.Files {
		it, err := s.loadFile(ctx, console.ArgumentPath(path))
		if err != nil {
			return items, fmt.Errorf("cannot send: %w", err)
		}
		it.kind, it.name = "file", cmp.Or(s.Name, it.name)
		items = append(items, it)
	}
	return items, nil
}

func (s *sender) loadFile(ctx context.Context, path string) (item, error) {
	if path == "-" {
		if err := s.Console.CheckStdin(); err != nil {
			return item{}, err
		}
		return s.spoolStream(ctx, "stdin", func() (io.ReadCloser, error) { return io.NopCloser(s.Console.Stdin), nil })
	}
	open := func() (io.ReadCloser, error) { return os.Open(path) }
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return item{}, fmt.Errorf("%w; arguments after TO are files, and text goes after -m", err)
	case info.IsDir():
		name := archive.BaseName(path)
		return spool(ctx, name+".tar", func(w io.Writer) error { return writeTar(s.Console, w, path, name) })
	case info.Mode()&fs.ModeNamedPipe != 0:
		return s.spoolStream(ctx, filepath.Base(path), open)
	case !info.Mode().IsRegular():
		return item{}, fmt.Errorf("%s is not a regular file, folder or pipe", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return item{}, err
	}
	if _ = f.Close(); archive.IsGenerated(path) {
		return s.spoolStream(ctx, filepath.Base(path), open)
	}
	return item{name: filepath.Base(path), path: path, size: info.Size()}, nil
}

// watchFile returns a function to call once the item is sent. The function returns an error if the file has been
// rewritten since watchFile was called, because the writer may have been halfway through when the file was read. If
// the file has grown or been replaced, the function only prints a warning.
func (s *sender) watchFile(it item) (checkUnchanged func() error) {
	before, err := os.Stat(it.path)
	if err != nil { // it is no file, or sending it fails
		return func() error { return nil }
	}
	const remedy = "send it again when nothing writes to it"
	return func() error {
		now, err := os.Stat(it.path)
		switch {
		case err != nil, now.Size() == before.Size() && now.ModTime().Equal(before.ModTime()):
		case os.SameFile(before, now) && now.Size() <= before.Size():
			return fmt.Errorf("%s changed while it was being sent, so the recipient may get it partly rewritten; %s",
				it.name, remedy)
		default:
			s.Console.Warnf("warning: %s changed while it was being sent, so the recipient gets an earlier state of it; %s",
				it.name, remedy)
		}
		return nil
	}
}
