package share

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// SendOptions holds the arguments of sotto share.
type SendOptions struct {
	*meet.Options
	Paths  []string // "-" is standard input
	Name   string   // for the only path; empty for its own
	Text   string
	Local  bool   // embed a relay, and replace the Account with one at that relay
	Listen string // HOST:PORT of that relay; empty for a free port on the local network
}

// A sender is one run of sotto share.
type sender struct {
	*SendOptions
	offer    offer
	sources  []string  // the path of each item
	measured time.Time // when the sizes in the offer were found
}

// Send offers files and text under a new code, and returns nil when the receiver has them on disk.
func Send(ctx context.Context, o *SendOptions) error {
	ctx, stop := o.Console.UntilHangUp(ctx, 0)
	defer stop()
	s := &sender{SendOptions: o}
	if err := s.list(); err != nil {
		return fmt.Errorf("cannot share: %w", err)
	}
	if _, err := s.measure(ctx); err != nil { // before a code is passed on
		return err
	}
	if o.Local {
		stop, err := o.embedRelay()
		if err != nil {
			return err
		}
		defer stop()
	}
	return o.Run(ctx, meet.PurposeShare, func(ctx context.Context, c *client.Client, ch *channel.Channel) error {
		return converse(ctx, ch, "receiver", o.Timeout, func(l *link) error { return s.transfer(c, l) })
	})
}

// list makes an item for each path, with a name of its own but no size yet.
func (s *sender) list() error {
	s.offer = offer{Version: offerVersion, Text: []byte(s.Text)}
	var streams, others []string
	kinds := make(map[string]string)
	for _, path := range s.Paths {
		if path != "-" {
			path = console.ArgumentPath(path)
		}
		kind, err := kindOf(path)
		switch kinds[path] = kind; {
		case err != nil:
			return err
		case kind == kindStream:
			streams = append(streams, path)
		default:
			others = append(others, path)
		}
	}
	if len(streams) > 1 {
		return fmt.Errorf("both %s and %s are pipes, and only one can be sent at a time", streams[0], streams[1])
	}
	s.sources = append(others, streams...)
	taken := make(map[string]bool)
	for _, path := range s.sources {
		own := "stdin"
		if path != "-" {
			own = archive.BaseName(path)
		}
		name := cmp.Or(s.Name, own)
		for n := 2; taken[name]; n++ {
			name = files.NumberedName(own, n)
		}
		if taken[name] = true; name != cmp.Or(s.Name, own) {
			s.Console.Warnf("%s is offered as %s, because another path has the same name", path, name)
		}
		s.offer.Items = append(s.offer.Items, item{Name: []byte(name), Kind: kinds[path], Entries: 1})
	}
	return nil
}

func kindOf(path string) (string, error) {
	if path == "-" {
		return kindStream, nil
	}
	switch info, err := os.Stat(path); {
	case err != nil:
		return "", fmt.Errorf("%w; the arguments are files or folders, and text goes after -m", err)
	case info.IsDir():
		return kindFolder, nil
	case info.Mode().IsRegular():
		return kindFile, nil
	case info.Mode()&fs.ModeNamedPipe != 0:
		return kindStream, nil
	}
	return "", fmt.Errorf("%s is not a regular file, folder or pipe", path)
}

// measure brings the sizes in the offer up to date, unless they are fresh, and returns its message.
func (s *sender) measure(ctx context.Context) ([]byte, error) {
	if time.Since(s.measured) > time.Second {
		if err := await(ctx, func() (err error) {
			archived, _ := s.offer.split()
			for i := 0; i < len(archived) && err == nil; i++ {
				archived[i].Size, archived[i].Entries, err = archive.Measure(s.sources[i])
			}
			return unreadable(err)
		}); err != nil {
			return nil, err
		}
		s.measured = time.Now()
	}
	message, err := json.Marshal(s.offer)
	if len(message) >= channel.MaxMessage {
		return nil, fmt.Errorf("%d paths and their text are too much for one offer; share the folder that contains them", len(s.sources))
	}
	return append([]byte{msgOffer}, message...), err
}

// await returns the result of do, or returns early when ctx ends, since a read cannot be interrupted.
func await(ctx context.Context, do func() error) error {
	result := make(chan error, 1)
	go func() { result <- do() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		if cause := context.Cause(ctx); cause != context.Canceled {
			return cause
		}
		return console.ErrInterrupted
	}
}

// unreadable explains an error of the file system.
func unreadable(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return &toldError{fmt.Errorf("cannot read %s: %w", e.Path, e.Err), "cannot read a file: " + e.Err.Error()}
	}
	return err
}

func (s *sender) transfer(c *client.Client, l *link) error {
	message, err := s.measure(l.ctx)
	if err != nil {
		return err
	}
	if err := l.send(message...); err != nil {
		return err
	}
	s.report("connected", "the other side is connected; waiting for it to accept", -1)
	if _, err := l.expect(msgAccept); err != nil {
		return err
	}
	if !s.JSON {
		s.report("", "sending "+s.offer.title(), -1)
	}
	stop := startMeter(s.Options, c, l, &s.offer, func(int64) {})
	err = await(l.ctx, func() error { return unreadable(s.sendContent(l)) })
	if err == nil {
		_, err = l.expect(msgDone)
	}
	if stop(); err == nil {
		reportPath(s.Options, l)
		s.report("done", "the other side has received "+s.offer.title(), l.done.Load())
	}
	return err
}

// report prints a step of the transfer. size is left out if it is negative.
func (s *sender) report(step, text string, size int64) {
	line := map[string]any{"type": step}
	if size >= 0 {
		line["size"] = size
	}
	if s.JSON {
		_ = console.WriteJSON(s.Console.Stdout, line) // the transfer does not depend on it
	} else {
		fmt.Fprintln(s.Console.Stdout, console.Printable(text))
	}
}

func (s *sender) sendContent(l *link) error {
	w := newContentWriter(l)
	archived, stream := s.offer.split()
	packer := archive.Packer{Tar: tar.NewWriter(w), Warnf: s.Console.Warnf, Strict: true}
	warned := false
	for i, left := range archived {
		packer.Prepare = func(h *tar.Header) error {
			h.Format = tar.FormatPAX // which keeps fractions of a second
			if !warned && pointsOutside(h) {
				warned = true
				s.Console.Warnf("links such as %s point outside their folder; they are sent as links, without their targets", h.Name)
			}
			if !left.spend(h) {
				return fmt.Errorf("%s has grown or changed since it was offered; share it again", left.Name)
			}
			return nil
		}
		if err := packer.Add(s.sources[i], string(left.Name)); err != nil {
			return err
		}
	}
	if err := cmp.Or(packer.Tar.Close(), w.flush()); err != nil {
		return err
	}
	if stream != nil {
		if err := s.sendStream(l, s.sources[len(archived)]); err != nil {
			return err
		}
	}
	return l.send(msgEnd)
}

// pointsOutside reports whether an entry is a link whose target is not within its item.
func pointsOutside(h *tar.Header) bool {
	_, within, _ := strings.Cut(h.Name, "/")
	return h.Typeflag == tar.TypeSymlink && (filepath.IsAbs(h.Linkname) || !filepath.IsLocal(filepath.Join(filepath.Dir(within), h.Linkname)))
}

// sendStream sends each read at once, since the next may take long.
func (s *sender) sendStream(l *link, path string) error {
	source := s.Console.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		source = f
	}
	message := make([]byte, 1+chunkSize)
	message[0] = msgData
	for {
		n, err := source.Read(message[1:])
		if n > 0 {
			err = cmp.Or(l.send(message[:1+n]...), err)
		}
		if err == io.EOF {
			return s.Console.ConfirmEnd(l.ctx)
		}
		if err != nil {
			return err
		}
	}
}
