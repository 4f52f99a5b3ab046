package mail

import (
	"bytes"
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

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client"
)

// Parallel sends interleave their parts, so recv allows more transfers than a default inbox holds.
const maxTransfers, maxTransfersPerSender = 64, 16

// noticeableWait is how long mail must have waited for its time to be printed.
const noticeableWait = 5 * time.Minute

// timeLabel is the format of the time that follows a sender.
const timeLabel = " (2006-01-02 15:04)"

// RecvOptions holds the arguments of sotto recv.
type RecvOptions struct {
	*account.Account
	Book            *account.Book
	Follow, Discard bool
	Folder          // its Dir is empty for the default
	Idle, Timeout   time.Duration
	AlwaysIdle      bool // wait for Idle even if the inbox is known to be empty
	JSON            bool
	Unsealed        bool     // JSON and Exec also get the letters that are not sealed
	Exec            *Program // nil to print the letters
	Pool            bool     // requires Exec and Follow
	MaxAttempts     int      // of a job
}

// Recv prints the messages and saves the files that arrive.
func Recv(ctx context.Context, o *RecvOptions) error { return (&receiver{RecvOptions: o}).run(ctx) }

type receiver struct {
	*RecvOptions
	downloads downloads
	left      leftovers
	handled   atomic.Uint64 // letters, including those discarded as late
	handling  atomic.Bool

	hasAllMail atomic.Bool // all waiting mail has arrived, and there is no need to wait for more

	// Only a signal ends interrupt. A program must not be cut short because recv logs in again.
	interrupt context.Context

	roleChanges chan struct{}

	// Without --follow, the letters of these senders stay at the relay, behind the one on which the program has failed.
	failedSenders map[crypto.PublicKey]bool

	introducing sync.Mutex                // letters and large files are shown by different goroutines
	introduced  map[crypto.PublicKey]bool // senders whose full address was shown
}

func (r *receiver) run(ctx context.Context) error {
	r.interrupt = ctx
	r.findDir()
	r.roleChanges = make(chan struct{}, 1)
	r.failedSenders = make(map[crypto.PublicKey]bool)
	r.downloads.progress = console.Progress{Console: r.Console, JSON: r.JSON}
	r.Receiver = &account.Receiver{
		Files:      &client.FilePolicy{Accept: r.accept, Event: r.handleFileEvent, PerSender: maxTransfersPerSender, Transfers: maxTransfers, DiscardUnsaved: r.Discard},
		Unreadable: r.reportUnreadable, DiscardUnreadable: r.Discard, RoleChanged: r.roleChanged, Late: r.reportLate,
		Unsealed: r.reportUnsealed,

		// A person sees the label of a letter that is not sealed, but a script may overlook it.
		AcceptUnsealed: r.Unsealed || !r.JSON && r.Exec == nil,
	}
	if r.Exec != nil {
		r.Console.InterruptOnHangUp()
	}
	if r.Pool {
		r.becomeWorker()
	} else if r.Exec != nil {
		lock := &execLock{account: r.Account, follow: r.Follow}
		defer lock.release()
		running, stop := context.WithCancel(ctx)
		defer stop()
		r.Receiver.BeforeLogin = func() error { return lock.acquire(running) }
	}
	if r.Follow {
		err := r.RunUntilInterrupted(ctx, r.follow)
		for err == errChanged {
			err = r.RunUntilInterrupted(ctx, r.follow)
		}
		if r.Status().Logins > 0 {
			r.settlePartials()
		}
		if unfinished := r.unfinished(); unfinished != nil {
			r.Console.Warnf("%v", unfinished)
		}
		return cmp.Or(err, r.downloads.outputErr)
	}
	err := r.RunWithTimeout(ctx, r.Timeout, false, r.drain)
	if err == nil {
		r.settlePartials()
	}
	return cmp.Or(err, r.downloads.outputErr, r.unfinished())
}

var errChanged = errors.New("another command has changed how the identity is used")

// follow is handleLetters, but ends with errChanged if another command creates the state directory, which has the
// keys and links that are needed from then on, or changes whether the identity is shared.
func (r *receiver) follow(ctx context.Context, c *client.Client) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	handle := r.handleJobs
	if !r.Pool {
		handle = r.handleLetters
		watching.Go(func() { r.followRole(ctx, c, stop) })
	}
	watching.Go(func() { r.reportUnreadableCount(ctx) })
	watching.Go(func() {
		if r.AwaitChange(ctx) {
			stop(errChanged)
		}
	})
	err := handle(ctx, c)
	if cause := context.Cause(ctx); err == console.ErrInterrupted && (cause == errChanged || cause == account.ErrHasPool) {
		return cause
	}
	return err
}

// unfinished describes the mail that was not received, if any. The client must be closed.
func (r *receiver) unfinished() error {
	var problems []string
	if left := r.left.summary(); left != "" {
		problems = append(problems, left+"; the relay keeps them for the next sotto recv; "+
			"use --discard to delete them for all your devices")
	}
	if n := len(r.downloads.open); n > 0 {
		problems = append(problems, fmt.Sprintf("incomplete files: %d; run sotto recv again to resume them, or with --discard to delete them", n))
	}
	if n := r.downloads.failed; n > 0 {
		problems = append(problems, fmt.Sprintf("files that have failed: %d; ask the sender to send them again", n))
	}
	if n := len(r.failedSenders); n > 0 {
		problems = append(problems, fmt.Sprintf("senders whose messages are left because the program has failed: %d; "+
			"the next sotto recv gets them again", n))
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}

// drain shows letters until no more are coming.
func (r *receiver) drain(ctx context.Context, c *client.Client) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		ended <- r.handleLetters(ctx, c)
		stop()
	}()
	err := r.claim(ctx, c)
	if err == nil {
		watching.Go(func() { r.reportLoss(ctx, c) })
		err = r.awaitEnd(ctx, c)
	}
	if err == nil && r.Discard && r.downloads.cancelOpen(c) { // their senders have fallen silent
		err = r.awaitIdle(ctx, c)
	}
	if err == nil && len(c.Groups()) > 0 {
		err = c.SyncGroups(ctx)
	}
	stop()
	if handling := <-ended; !errors.Is(handling, console.ErrInterrupted) {
		return handling
	}
	return r.Explain(ctx, err)
}

// handleLetters handles letters until that fails or the client or ctx ends, and returns the reason.
func (r *receiver) handleLetters(ctx context.Context, c *client.Client) error {
	return r.Explain(ctx, c.Handle(ctx, func(_ context.Context, l *client.Letter) error {
		r.handling.Store(true)
		defer r.handling.Store(false)
		defer r.handled.Add(1)
		r.Watchdog.Reset()
		r.left.opened(account.KeyOfMail(l.From, l.ID))
		return r.handleLetter(l)
	}))
}

func (r *receiver) reportLate(from crypto.PublicKey) {
	r.Console.Warnf("a message from %s was discarded, because its deadline has passed", r.Book.ByKey(from).Full())
	r.handled.Add(1)
}

// handleLetter saves a letter's file, and prints the letter or runs the program. If it returns nil, the relay may delete its copy.
func (r *receiver) handleLetter(l *client.Letter) (err error) {
	if r.failedSenders[l.From] {
		return client.ErrLater
	}
	path := ""
	if l.Type == crypto.File {
		path, err = r.Save(context.Background(), l.Name, int64(len(l.Data)), bytes.NewReader(l.Data))
	}
	switch {
	case err != nil && r.Discard:
		return r.discardFile(l, err)
	case err != nil:
		r.reportSkipped(account.KeyOfMail(l.From, l.ID), l.Name, false, err)
		return client.ErrLater
	}
	if r.Exec != nil {
		return r.execute(l, path)
	}
	if r.Console.IsTerminal && !r.JSON {
		r.introduce(l.From)
	}
	if err := r.show(l, path); err != nil || r.Console.StdoutFile == nil {
		return err
	}
	return files.Sync(r.Console.StdoutFile)
}

// discardFile reports a file that --discard deletes, and returns the result for the client.
func (r *receiver) discardFile(l *client.Letter, why error) error {
	cause, _ := r.whyUnsaved(why)
	r.Console.Warnf("a file from %s, %q, was discarded: %s", r.Book.ByKey(l.From).Full(), l.Name, cause)
	return client.ErrDiscarded
}

// introduce shows a stranger's full address once, for replying or blocking.
func (r *receiver) introduce(from crypto.PublicKey) {
	const remembered = 1024
	r.introducing.Lock()
	defer r.introducing.Unlock()
	if r.introduced[from] || r.Book.ByKey(from).Name != "" {
		return
	}
	if r.introduced == nil || len(r.introduced) == remembered {
		r.introduced = make(map[crypto.PublicKey]bool)
	}
	r.introduced[from] = true
	r.Console.Warnf("%.8v is %v", from, from)
}

// show prints a letter. For a file, path is where it was saved.
func (r *receiver) show(l *client.Letter, path string) error {
	r.Console.ClearStatus()
	if r.JSON {
		return console.WriteJSON(r.Console.Stdout, recordOf(r.Book, l, path))
	}
	if l.Suite == crypto.SuiteX25519 {
		r.Console.Warnf("the next message is sealed without post-quantum protection, because its sender found no card of yours")
	}
	text := fmt.Sprintf("file of %d bytes, saved as %s", len(l.Data), console.Printable(path))
	if path == "" {
		text = console.Indented(l.Text())
	}
	_, err := fmt.Fprintf(r.Console.Stdout, "%s%s: %s\n", senderOf(r.Book, l), waitingSince(l.Time), text)
	return err
}

// senderOf returns the label of a letter's sender, followed by the letter's protection unless the letter is sealed.
func senderOf(book *account.Book, l *client.Letter) string {
	from := book.ByKey(l.From)
	claimed := ""
	if isUnverified(l) && from.Name != "" {
		from.Name, claimed = "", ", unverified, in the name of "+from.Name
	}
	if l.Protection == client.ProtectionSealed {
		return from.Label()
	}
	return from.Label() + " [" + l.Protection.String() + claimed + "]"
}

// isUnverified reports whether any relay could have written a letter.
func isUnverified(l *client.Letter) bool {
	return l.Protection == client.ProtectionClear || l.Protection == client.ProtectionUnsigned
}

// waitingSince returns what to print after the sender of mail with this time.
func waitingSince(t time.Time) string {
	if t.IsZero() || time.Since(t) < noticeableWait {
		return ""
	}
	return t.Format(timeLabel)
}

// A record is the JSON form of a letter. It has text if that is UTF-8, name and path for a file, and
// data otherwise.
type record struct {
	From       string `json:"from"`
	Contact    string `json:"contact,omitempty"`
	ID         string `json:"id"`
	Type       string `json:"type"`
	Protection string `json:"protection"`
	Text       string `json:"text,omitempty"`
	Data       []byte `json:"data,omitempty"` // base64
	Name       string `json:"name,omitempty"`
	Path       string `json:"path,omitempty"`
	Bytes      int64  `json:"bytes"`

	Suite    crypto.Suite `json:"suite,omitempty"`
	Time     time.Time    `json:"time,omitzero"`
	Deadline time.Time    `json:"deadline,omitzero"`
	Attempt  int          `json:"attempt,omitempty"` // only for a Program
	Cause    string       `json:"cause,omitempty"`   // only for a dead job

	// These are only for a dead job of package service.
	Subject string              `json:"subject,omitempty"`
	Header  map[string][]string `json:"header,omitempty"`
}

// recordOf is newRecord with the name of the contact, if that is known to be the sender.
func recordOf(book *account.Book, l *client.Letter, path string) *record {
	rec := newRecord(l, path)
	if !isUnverified(l) {
		rec.Contact = book.ByKey(l.From).Name
	}
	return rec
}

func newRecord(l *client.Letter, path string) *record {
	rec := &record{
		From:       l.From.String(),
		ID:         hex.EncodeToString(l.ID[:]),
		Protection: l.Protection.String(),
		Bytes:      int64(len(l.Data)),
		Suite:      l.Suite,
		Time:       console.JSONTime(l.Time.Truncate(time.Millisecond)),
		Deadline:   console.JSONTime(l.Deadline),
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
