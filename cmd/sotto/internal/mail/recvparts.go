package mail

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// downloads tracks the files that arrive in parts. Another goroutine handles letters meanwhile.
type downloads struct {
	events atomic.Uint64

	mu        sync.Mutex
	open      map[transfer]*download // accepted, and neither complete nor failed
	progress  console.Progress
	failed    int
	outputErr error // of standard output
}

type transfer struct {
	from crypto.PublicKey
	id   [16]byte
}

// pattern matches the name of the hidden file in which the client collects the transfer.
func (t transfer) pattern() string { return fmt.Sprintf(".sotto-%v-%x.part", t.from, t.id) }

// A download is the state of an accepted transfer.
type download struct {
	start   time.Time
	resumed bool // an earlier recv has seen its offer, which the relay has stored
	events  int
}

// isAbandoned reports whether nothing but the old offer has arrived.
func (d *download) isAbandoned() bool { return d.resumed && d.events == 1 }

// accept implements client.FilePolicy.Accept.
func (r *receiver) accept(ctx context.Context, o client.FileOffer) (string, error) {
	var err error = errPartsWithExec
	if r.Exec == nil {
		err = r.checkRoom(ctx, o)
	}
	switch {
	case err != nil && o.Stored && !r.Discard:
		return "", errors.Join(client.ErrLater, err)
	case err != nil:
		return "", err
	}
	d := &download{start: time.Now(), resumed: o.Stored && len(r.partials(transfer{o.From, o.Transfer}.pattern())) > 0}
	ds := &r.downloads
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if err := ctx.Err(); err != nil { // the final event may have been reported
		return "", err
	}
	if ds.open == nil {
		ds.open = make(map[transfer]*download)
	}
	ds.open[transfer{o.From, o.Transfer}] = d
	ds.events.Add(1)
	return r.Dir, nil
}

// handleFileEvent implements client.FilePolicy.Event.
func (r *receiver) handleFileEvent(e client.FileEvent) {
	r.Watchdog.Reset()
	r.left.opened(account.KeyOfMail(e.From, e.Transfer))
	ds := &r.downloads
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.events.Add(1)
	if err := ds.record(r, e); ds.outputErr == nil {
		ds.outputErr = err
	}
}

func (ds *downloads) record(r *receiver, e client.FileEvent) error {
	k := transfer{e.From, e.Transfer}
	if e.Err == nil && e.Path == "" {
		d := ds.open[k]
		d.events++
		return ds.progress.Report(e.Name, e.From.String(), e.Done, e.Size, d.start)
	}
	delete(ds.open, k)
	r.Console.ClearStatus()
	if e.Err != nil {
		ds.reportFailure(r, e)
		return nil
	}
	from := r.Book.ByKey(e.From)
	if r.JSON {
		return console.WriteJSON(r.Console.Stdout, &record{
			From: e.From.String(), Contact: from.Name, ID: hex.EncodeToString(e.Transfer[:]), Type: "file",
			Protection: client.ProtectionSealed.String(), Name: e.Name, Path: e.Path, Bytes: e.Size,
			Time: e.Time.UTC().Truncate(time.Millisecond),
		})
	}
	r.introduce(e.From)
	_, err := fmt.Fprintf(r.Console.Stdout, "%s%s: file of %d bytes, saved as %s\n", from.Label(), waitingSince(e.Time), e.Size, console.Printable(e.Path))
	return err
}

// reportFailure says why a transfer has ended without a file, and what has become of it.
func (ds *downloads) reportFailure(r *receiver, e client.FileEvent) {
	if errors.Is(e.Err, client.ErrLater) {
		r.reportSkipped(account.KeyOfMail(e.From, e.Transfer), e.Name, true, e.Err)
		return
	}
	r.removePartials(r.partials(transfer{e.From, e.Transfer}.pattern())) // of an earlier run
	from := r.Book.ByKey(e.From).Full()
	file := fmt.Sprintf("a file from %s, %q,", from, e.Name)
	cause, isOurs := r.whyUnsaved(e.Err)
	switch cancelled := errors.Is(e.Err, client.ErrFileCancelled); {
	case isOurs && e.Stored && !cancelled && r.Discard:
		r.Console.Warnf("%s was discarded: %s", file, cause)
	case errors.Is(e.Err, client.ErrFileLimit), errors.Is(e.Err, client.ErrFileRoom):
		r.Console.Warnf("%s of %s was refused: %s, and ask the sender to send it again", file, console.InUnits(e.Size), cause)
	case errors.Is(e.Err, client.ErrFileRefused):
		r.Console.Warnf("an incomplete file from %s, %q, was discarded", from, e.Name)
	case errors.Is(e.Err, client.ErrFileChanged):
		r.Console.Warnf("%s was withdrawn by its sender, where it changed or became unreadable during the transfer", file)
	case cancelled && !isOurs:
		r.Console.Warnf("%s was withdrawn: its sender cancelled the transfer, or could not finish it", file)
	default:
		ds.failed++
		r.Console.Warnf("%s of %s has failed, and nothing of it is kept: %s", file, console.InUnits(e.Size), cause)
	}
}

// expectsParts reports whether a transfer is worth waiting for.
func (ds *downloads) expectsParts() bool {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, d := range ds.open {
		if !d.isAbandoned() {
			return true
		}
	}
	return false
}

// cancelOpen cancels the transfers that are under way, and reports whether there were any.
func (ds *downloads) cancelOpen(c *client.Client) bool {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for k := range ds.open {
		c.CancelFile(k.from, k.id)
	}
	return len(ds.open) > 0
}
