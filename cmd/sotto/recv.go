package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
)

func (p *program) recvCommand() *cli.Command {
	return &cli.Command{
		Name:  "recv",
		Usage: "receive messages and files",
		Description: "Prints your waiting messages, and exits once none has arrived for the --idle time. The\n" +
			"relay keeps each message until it has been printed or saved. Writing to a pipe counts\n" +
			"as printing, even if the other program never reads it.\n\n" +
			"Each message begins with the sender's shortened address and fingerprint and, unless it\n" +
			"was sealed, how it was protected. Control characters are escaped and continuation\n" +
			"lines are indented.\n\n" +
			"Files are saved in --dir and never overwrite existing ones. Their size is checked\n" +
			"against --max-file before anything is written. The next recv resumes incomplete files.",
		Flags: append(p.clientFlags(),
			p.boolFlag("follow", "keep receiving and reconnecting until interrupted, or until this identity logs in elsewhere"),
			p.stringFlag("dir", "", "save files in `DIR`, created when needed (default: sotto/files in the user's configuration directory)"),
			p.stringFlag("max-file", "1G", "maximum `SIZE` of a file, in bytes or with the suffix K, M or G; 0 refuses files"),
			p.stringFlag("max-dir", "8G", "refuse files if --dir would exceed this `SIZE`"),
			p.durationFlag("idle", 2*time.Second, "exit after this `TIME` without a message; ignored with --follow"),
			p.durationFlag("timeout", 30*time.Second, "`TIME` to wait for the login (except with --follow) or for the next part of a file"),
		),
		Action: func(ctx context.Context, cmd *cli.Command) error {
			r, err := p.parseRecv(cmd)
			if err != nil {
				return usage(ctx, cmd, err, true)
			}
			return failed(r.run(ctx))
		},
	}
}

// A collection is what recv was asked for.
type collection struct {
	*account
	follow        bool
	dir           string // or empty
	maxFile       int64
	maxDir        int64
	idle, timeout time.Duration
	json          bool

	large   arrivals
	unsaved int // files that could not be saved
}

func (p *program) parseRecv(cmd *cli.Command) (*collection, error) {
	if cmd.Args().Present() {
		return nil, fmt.Errorf("recv takes no argument, such as %q", cmd.Args().First())
	}
	a, err := p.parseAccount(cmd, "--relay", cmd.String("relay"))
	if err != nil {
		return nil, err
	}
	r := &collection{
		account: a,
		follow:  cmd.Bool("follow"),
		dir:     cmd.String("dir"),
		idle:    cmd.Duration("idle"),
		timeout: cmd.Duration("timeout"),
		json:    cmd.Bool("json"),
	}
	if r.maxFile, err = parseSize(cmd.String("max-file")); err != nil {
		return nil, fmt.Errorf("--max-file: %w", err)
	}
	if r.maxDir, err = parseSize(cmd.String("max-dir")); err != nil {
		return nil, fmt.Errorf("--max-dir: %w", err)
	}
	if r.idle <= 0 || r.timeout <= 0 {
		return nil, errors.New("--idle and --timeout have to be above 0")
	}
	return r, nil
}

func (r *collection) run(interrupt context.Context) error {
	ctx, cancel := context.WithCancelCause(interrupt)
	defer cancel(nil)
	login := ctx
	if !r.follow {
		var stop context.CancelFunc
		login, stop = context.WithTimeout(ctx, r.timeout)
		defer stop()
	}
	if err := r.findDir(); err != nil {
		return err
	}
	r.large.shown = progress{p: r.p, json: r.json}
	r.files = r.filePolicy()
	c, hangUp, err := r.connect(login, cancel, func(bool) bool { return r.follow }, false)
	switch {
	case err != nil && r.follow && interrupt.Err() != nil:
		return nil // as it ends
	case err != nil:
		return err
	}
	err = r.read(ctx, c)
	ended := c.Err()
	if ended == nil && interrupt.Err() == nil {
		ended = ctx.Err() // because the relay was lost
	}
	hangUp()
	if err = errors.Join(err, r.end()); err != nil {
		return err
	}
	var relayErr *brep.RelayError
	switch {
	case errors.As(ended, &relayErr) && relayErr.Code == frame.CodeReplaced:
		return errors.New("another program has logged in with this identity, as sotto send and sotto recv do, and is brought what comes from now on; each needs its own")
	case ended != nil:
		return r.explain(ctx, ended)
	case r.unsaved > 0:
		return fmt.Errorf("%d of the files could not be saved; the relay keeps them for the next sotto recv", r.unsaved)
	case r.large.failed > 0:
		return fmt.Errorf("%d of the files have failed, and have to be sent again", r.large.failed)
	}
	return nil
}

// read shows letters until ctx or the client ends, or nothing comes any more.
func (r *collection) read(ctx context.Context, c *client.Client) error {
	if r.follow {
		return r.each(ctx, c, func() {})
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	quiet := time.AfterFunc(r.idle, stop)
	defer quiet.Stop()
	shown := func() { quiet.Reset(r.patienceNow()) }
	r.large.onStep(shown)
	return r.each(ctx, c, shown)
}

// each shows letters until the client or ctx ends. The error is one of showing.
func (r *collection) each(ctx context.Context, c *client.Client, shown func()) (failed error) {
	_ = c.Handle(ctx, func(_ context.Context, l *client.Letter) error {
		defer shown()
		err := r.show(l)
		if !errors.Is(err, client.ErrLater) {
			failed = err
		}
		return err
	})
	return failed
}

// show prints a letter, and saves it if it is a file.
func (r *collection) show(l *client.Letter) error {
	path := ""
	if l.Type == crypto.File {
		var err error
		if path, err = r.save(l); err != nil {
			r.unsaved++
			r.p.complain("a file from %v, %q, cannot be saved, and stays at the relay: %v", l.From, l.Name, err)
			return client.ErrLater
		}
	}
	r.p.clear()
	if r.json {
		return writeJSON(r.p.stdout, newRecord(l, path))
	}
	protection := ""
	if l.Protection != client.ProtectionSealed {
		protection = " [" + l.Protection.String() + "]"
	}
	text := indented(l.Text())
	if path != "" {
		text = fmt.Sprintf("file of %d bytes, saved as %s", len(l.Data), printable(path))
	}
	_, err := fmt.Fprintf(r.p.stdout, "%.8v (%s)%s: %s\n", l.From, l.From.Fingerprint(), protection, text)
	return err
}

// A record is a letter in JSON. It has either text, if it is UTF-8, or data, or
// name and path.
type record struct {
	From       string `json:"from"`
	ID         string `json:"id"`
	Type       string `json:"type"`
	Protection string `json:"protection"`
	Text       string `json:"text,omitempty"`
	Data       []byte `json:"data,omitempty"` // base64
	Name       string `json:"name,omitempty"`
	Path       string `json:"path,omitempty"`
	Bytes      int    `json:"bytes"`
}

func newRecord(l *client.Letter, path string) *record {
	rec := &record{
		From:       l.From.String(),
		ID:         hex.EncodeToString(l.ID[:]),
		Protection: l.Protection.String(),
		Bytes:      len(l.Data),
	}
	switch l.Type {
	case crypto.File:
		rec.Type, rec.Name, rec.Path = "file", l.Name, path
		return rec
	case crypto.Text:
		rec.Type = "text"
	case crypto.JSON:
		rec.Type = "json"
	default:
		rec.Type = "raw"
	}
	if utf8.Valid(l.Data) {
		rec.Text = l.Text()
	} else {
		rec.Data = l.Data
	}
	return rec
}
