package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
)

func (p *program) recvCommand() *cli.Command {
	return &cli.Command{
		Name:  "recv",
		Usage: "receive messages and files",
		Description: "Prints your waiting messages, and exits once none has arrived for the --idle time and\n" +
			"none is on its way. The relay keeps each message until it has been printed or saved.\n" +
			"Writing to a pipe counts as printing, even if the other program never reads it.\n\n" +
			"Each message begins with the sender's shortened address and fingerprint and, unless it\n" +
			"was sealed, how it was protected. Control characters are escaped and continuation\n" +
			"lines are indented.\n\n" +
			"Files are saved in --dir and never overwrite existing ones. Their size is checked\n" +
			"against --max-file before anything is written. The next recv resumes incomplete files.\n\n" +
			"Mail that cannot be saved or read stays at the relay without holding up the rest, and\n" +
			"the exit code is 1 unless --follow is given. --discard deletes such mail instead.",
		Flags: append(p.clientFlags(),
			p.boolFlag("follow", "keep receiving and reconnecting until interrupted, or until another recv takes over"),
			p.boolFlag("discard", "delete mail that cannot be saved or read from the relay, and incomplete files from --dir"),
			p.stringFlag("dir", "", "save files in `DIR`, created when needed (default: sotto/files in the user's configuration directory)"),
			p.stringFlag("max-file", "1G", "maximum `SIZE` of a file, such as 500K or 20MB; 0 refuses files"),
			p.stringFlag("max-dir", "8G", "refuse files if --dir would exceed this `SIZE`"),
			p.durationFlag("idle", 2*time.Second, "exit after this `TIME` without a message; ignored with --follow"),
			p.durationFlag("timeout", 30*time.Second, "give up after this `TIME` without progress; ignored with --follow"),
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

// Parallel sends interleave their parts, so recv allows more transfers than a default inbox holds.
const maxTransfers, maxTransfersPerSender = 64, 16

// A collection is what recv was asked for.
type collection struct {
	*account
	follow, discard bool
	dir             string // or empty
	dirErr          error  // why there is no default directory
	maxFile         int64
	maxDir          int64
	idle, timeout   time.Duration
	json            bool

	large   arrivals
	left    leftovers
	handled atomic.Uint64 // letters

	introducing sync.Mutex                // letters and large files are shown by different goroutines
	introduced  map[crypto.PublicKey]bool // senders whose full address was shown
}

func (p *program) parseRecv(cmd *cli.Command) (*collection, error) {
	if cmd.Args().Present() {
		return nil, fmt.Errorf("recv takes no arguments; remove %q", cmd.Args().First())
	}
	a, err := p.parseAccount(cmd, "--relay", cmd.String("relay"))
	if err != nil {
		return nil, err
	}
	r := &collection{
		account: a,
		follow:  cmd.Bool("follow"),
		discard: cmd.Bool("discard"),
		dir:     cmd.String("dir"),
		idle:    cmd.Duration("idle"),
		timeout: cmd.Duration("timeout"),
		json:    cmd.Bool("json"),
	}
	if r.maxFile, err = input.Size(cmd.String("max-file")); err != nil {
		return nil, fmt.Errorf("--max-file: %w", err)
	}
	if r.maxDir, err = input.Size(cmd.String("max-dir")); err != nil {
		return nil, fmt.Errorf("--max-dir: %w", err)
	}
	if r.idle <= 0 || r.timeout <= 0 {
		return nil, errors.New("--idle and --timeout must be greater than 0")
	}
	return r, nil
}

func (r *collection) run(ctx context.Context) error {
	r.findDir()
	r.large.shown = progress{p: r.p, json: r.json}
	r.receiver = &receiver{
		files:      &client.FilePolicy{Accept: r.accept, Event: r.part, PerSender: maxTransfersPerSender, Transfers: maxTransfers, DiscardUnsaved: r.discard},
		unreadable: r.reportUnreadable, discardUnreadable: r.discard,
	}
	if r.follow {
		err := r.patiently(ctx, r.each)
		if r.link.status().logins > 0 {
			r.settlePartials()
		}
		if unfinished := r.unfinished(); unfinished != nil {
			r.p.complain("%v", unfinished)
		}
		return cmp.Or(err, r.large.written)
	}
	err := r.briefly(ctx, r.timeout, false, r.drain)
	if err == nil {
		r.settlePartials()
	}
	return cmp.Or(err, r.large.written, r.unfinished())
}

// unfinished describes the mail that was not received, if any. The client must be closed.
func (r *collection) unfinished() error {
	var problems []string
	if left := r.left.summary(); left != "" {
		problems = append(problems, left+"; the relay keeps them for the next sotto recv; use --discard to delete them")
	}
	if n := len(r.large.open); n > 0 {
		problems = append(problems, fmt.Sprintf("incomplete files: %d; run sotto recv again to resume them, or with --discard to delete them", n))
	}
	if n := r.large.failed; n > 0 {
		problems = append(problems, fmt.Sprintf("files that have failed: %d; ask the sender to send them again", n))
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}

// drain shows letters until no more are coming.
func (r *collection) drain(ctx context.Context, c *client.Client) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		ended <- r.each(ctx, c)
		stop()
	}()
	err := r.awaitIdle(ctx, c)
	if err == nil && r.discard && r.large.cancelOpen(c) { // their senders have fallen silent
		err = r.awaitIdle(ctx, c)
	}
	stop()
	if handling := <-ended; !errors.Is(handling, errInterrupted) {
		return handling
	}
	return r.explain(ctx, err)
}

// each shows letters until that fails or the client or ctx ends, and returns why.
func (r *collection) each(ctx context.Context, c *client.Client) error {
	return r.explain(ctx, c.Handle(ctx, func(_ context.Context, l *client.Letter) error {
		defer r.handled.Add(1)
		r.watchdog.reset()
		r.left.opened(keyOfMail(l.From, l.ID))
		return r.take(l)
	}))
}

// take saves and prints a letter. If it returns nil, the relay may delete its copy.
func (r *collection) take(l *client.Letter) (err error) {
	path := ""
	if l.Type == crypto.File {
		path, err = r.save(l)
	}
	switch {
	case err != nil && r.discard:
		cause, _ := r.whyUnsaved(err)
		r.p.complain("a file from %v, %q, was discarded: %s", l.From, l.Name, cause)
		return client.ErrDiscarded
	case err != nil:
		r.reportSkipped(keyOfMail(l.From, l.ID), l.Name, false, err)
		return client.ErrLater
	}
	if r.p.terminal && !r.json {
		r.introduce(l.From)
	}
	if err := r.show(l, path); err != nil || r.p.outFile == nil {
		return err
	}
	return syncFile(r.p.outFile)
}

// introduce shows a sender's full address once, for replying or blocking.
func (r *collection) introduce(from crypto.PublicKey) {
	const remembered = 1024
	r.introducing.Lock()
	defer r.introducing.Unlock()
	if r.introduced[from] {
		return
	}
	if r.introduced == nil || len(r.introduced) == remembered {
		r.introduced = make(map[crypto.PublicKey]bool)
	}
	r.introduced[from] = true
	r.p.complain("%.8v is %v", from, from)
}

// show prints a letter. A file has been saved at path.
func (r *collection) show(l *client.Letter, path string) error {
	r.p.clear()
	if r.json {
		return writeJSON(r.p.stdout, newRecord(l, path))
	}
	if l.Suite == crypto.SuiteX25519 {
		r.p.complain("the next message is sealed without post-quantum protection, because its sender found no card of yours")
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

	Suite crypto.Suite `json:"suite,omitempty"`
}

func newRecord(l *client.Letter, path string) *record {
	rec := &record{
		From:       l.From.String(),
		ID:         hex.EncodeToString(l.ID[:]),
		Protection: l.Protection.String(),
		Bytes:      len(l.Data),
		Suite:      l.Suite,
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
