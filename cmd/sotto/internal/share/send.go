package share

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// SendOptions holds the arguments of sotto share.
type SendOptions struct {
	*meet.Options
	Paths     []string // "-" is standard input
	Exclude   *archive.Patterns
	Name      string // Name renames the only path. If it is empty, the path keeps its own name.
	Text      string
	ReadsText bool   // Text is standard input
	Local     bool   // embed a relay, and replace the Account with one at that relay
	Listen    string // HOST:PORT of that relay; empty for a free port on the local network
}

// A sender is one run of sotto share.
type sender struct {
	*SendOptions
	*sources
	resumes bool // the receiver has files of an earlier transfer
}

// Send offers files and text under a new code, and returns nil when the receiver has them on disk.
func Send(ctx context.Context, o *SendOptions) error {
	ctx, stop := o.Console.UntilHangUp(ctx, 0)
	defer stop()
	if err := o.readText(ctx); err != nil {
		return err
	}
	sources, err := findSources(o)
	if err != nil {
		return fmt.Errorf("cannot share: %w", err)
	}
	if _, err := sources.scan(ctx); err != nil { // Find errors before a code is passed on.
		return err
	}
	sources.warn(o.Console)
	if o.Local {
		stop, err := o.embedRelay()
		if err != nil {
			return err
		}
		defer stop()
	}
	s, notices := &sender{SendOptions: o, sources: sources}, &noticeBoard{Options: o.Options}
	if err := o.Run(ctx, meet.PurposeShare, func(ctx context.Context, c *client.Client, ch *channel.Channel) error {
		return converse(ctx, ch, "receiver", o.Timeout, notices, func(l *link) error { return s.transfer(c, l) })
	}); err != nil {
		return err
	}
	return notices.result()
}

// maxText is the most text from standard input that is offered. It leaves room for the paths.
const maxText = 512 << 10

// readText sets Text if that is standard input.
func (o *SendOptions) readText(ctx context.Context) (err error) {
	if !o.ReadsText {
		if o.Text != "" && !slices.Contains(o.Paths, "-") {
			o.Console.WarnOfUnreadInput("to share it as a file, add the argument -", false)
		}
		return nil
	}
	o.Text, err = o.Console.ReadStdin(ctx)
	switch {
	case len(o.Text) > maxText, errors.Is(err, console.ErrTooLarge):
		return fmt.Errorf("a text is limited to %d KiB; share standard input as a file, with sotto share -", maxText>>10)
	case err == nil && o.Text == "" && len(o.Paths) == 0:
		return errors.New("there is nothing to share, because standard input is empty")
	}
	return err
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

func (s *sender) transfer(c *client.Client, l *link) error {
	if err := s.propose(l); err != nil {
		return err
	}
	if !s.JSON {
		report(s.Options, "", "sending "+s.offer.title(), -1)
	}
	stop := startMeter(s.Options, c, l, &s.offer, func(int64) {})
	var streamed int64
	err := await(l.ctx, func() (err error) {
		streamed, err = s.sendContent(l)
		return err
	})
	allSent := err == nil
	if allSent {
		_, err = l.expect(msgDone)
	}
	if stop(); err != nil {
		if l.done.Load() > 0 && len(s.listings) > 0 {
			s.Console.Warnf("to continue, repeat both commands with a new code; what the other side has kept is not sent again")
		}
		if allSent && !errors.As(err, new(*peerError)) {
			s.Console.Warnf("see the other side's output first, since it may still get everything")
		}
		return err
	}
	reportPath(s.Options, l)
	reportStream(s.Console, &s.offer, streamed)
	if l.notices.missing.Load() == 0 {
		report(s.Options, "done", "the other side has received "+s.offer.title(), l.done.Load())
	} else {
		report(s.Options, "incomplete", "the other side has received a part of "+s.offer.title(), l.done.Load())
	}
	return nil
}

// propose returns nil when the receiver has accepted the offer.
func (s *sender) propose(l *link) error {
	message, err := s.scan(l.ctx)
	if err != nil {
		return err
	}
	if err := l.send(message...); err != nil {
		return err
	}
	report(s.Options, "connected", "the other side is connected; waiting for it to accept", -1)
	body, err := l.expect(msgAccept)
	if peer, ok := errors.AsType[*peerError](err); ok && peer.later && len(s.offer.Items) > 0 { // a text alone needs no answer
		report(s.Options, "waiting", fmt.Sprintf("the other side could not answer (%.*q); waiting again with the same code", maxReason, peer.reason), -1)
		return meet.ErrWaitAgain
	}
	if err != nil {
		return err
	}
	l.notices.open(&s.offer)
	s.resumes = len(body) > 0 && body[0]&1 != 0
	return nil
}

// report prints a step of the transfer. size is left out if it is negative.
func report(o *meet.Options, step, text string, size int64) {
	line := map[string]any{"type": step}
	if size >= 0 {
		line["size"] = size
	}
	if o.JSON {
		_ = console.WriteJSON(o.Console.Stdout, line) // the transfer does not depend on it
	} else {
		fmt.Fprintln(o.Console.Stdout, console.Printable(text))
	}
}

// sendContent returns the size of the stream.
func (s *sender) sendContent(l *link) (streamed int64, err error) {
	w := newContentWriter(l.send, newCompressor(l.rateLimit))
	sink := &recordWriter{out: directOutput{w}}
	if s.resumes {
		sink.out = &resumingOutput{content: w, answer: l.nextLacks}
	}
	advise := sync.OnceFunc(func() { s.Console.Warnf("to send a file that keeps growing, share a copy of it") })
	packer := archive.Packer{Exclude: s.exclude, Recheck: true, LeftOut: func(path string, why error) error {
		if why == archive.ErrGrown || why == archive.ErrAppended {
			defer advise()
		}
		return l.announce(leftOut(path, why), &s.offer)
	}}
	watcher := &linkWatcher{Sink: sink, console: s.Console}
	for i, listing := range s.listings {
		if err := packer.Pack(watcher, s.paths[i], string(s.offer.Items[i].Name), listing); err != nil {
			return 0, err
		}
	}
	if err := cmp.Or(sink.Close(), w.flush()); err != nil {
		return 0, err
	}
	if _, stream := s.offer.split(); stream != nil {
		if streamed, err = s.sendStream(l.ctx, w, s.paths[len(s.listings)]); err != nil {
			return 0, err
		}
	}
	return streamed, l.send(msgEnd)
}

// A linkWatcher warns once of links whose targets are not within their item.
type linkWatcher struct {
	archive.Sink
	console *console.Console
	warned  bool
}

func (w *linkWatcher) Add(e *archive.Entry) error {
	_, within, _ := strings.Cut(e.Path, "/")
	if !w.warned && e.Type == archive.Link && (path.IsAbs(e.Target) || filepath.IsAbs(e.Target) || !filepath.IsLocal(path.Join(path.Dir(within), e.Target))) {
		w.warned = true
		w.console.Warnf("links such as %s point outside their folder; they are sent as links, without their targets", e.Path)
	}
	return w.Sink.Add(e)
}

// sendStream sends each read at once, since the next may take long. It returns the size.
func (s *sender) sendStream(ctx context.Context, w *contentWriter, file string) (int64, error) {
	return copyStream(ctx, s.Console, func(b []byte) error {
		_, err := w.Write(b)
		return cmp.Or(err, w.flush())
	}, file)
}

// copyStream passes each read of a file, or of standard input for "-", to write. It returns the size.
func copyStream(ctx context.Context, con *console.Console, write writerFunc, file string) (int64, error) {
	source := con.Stdin
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return 0, explainRead(err)
		}
		defer f.Close()
		source = f
	}
	size, err := io.CopyBuffer(write, struct{ io.Reader }{source}, make([]byte, chunkSize)) // a file would use a smaller buffer
	if err != nil {
		return 0, explainRead(err)
	}
	return size, con.ConfirmEnd(ctx)
}

// explainRead explains an error of the file system.
func explainRead(err error) error {
	if e, ok := errors.AsType[*os.PathError](err); ok {
		return &toldError{fmt.Errorf("cannot read %s: %w", e.Path, e.Err), "cannot read a file: " + e.Err.Error()}
	}
	return err
}
