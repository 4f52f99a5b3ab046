package mail

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
)

// storeDelay is how long SendOrStoreFile waits for the recipient before it stores a file.
const storeDelay = 3 * time.Second

// linkAdvice ends a message about a file that cannot wait for its recipient.
const linkAdvice = "; for an absent recipient, upload it with sotto share --link, and send the link"

// sendParts sends a file that does not fit into one message, and prints its receipt.
func (s *sender) sendParts(ctx context.Context, c *client.Client, it item) error {
	if it.spool != nil { // it cannot be resumed, so the end of ctx cancels the transfer
		var id [16]byte
		_, _ = rand.Read(id[:]) // never fails
		return s.explainParts(ctx, it, s.transmit(ctx, c, it, it.spool, id))
	}
	f, err := os.Open(it.path)
	if err != nil {
		return fmt.Errorf("cannot send: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("cannot send: %w", err)
	}
	it.size = info.Size()
	id, finished := s.transferID(it.path, info)
	// Closing the client instead of cancelling the transfer makes the recipient keep its parts.
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	err = s.transmit(context.WithoutCancel(ctx), c, it, f, id)
	if errors.Is(err, client.ErrClosed) {
		if !errors.As(err, new(*client.RefusedError)) { // which says what it was waiting for
			err = ctx.Err()
		}
		return fmt.Errorf("%w; repeat the command to resume the transfer", s.explainParts(ctx, it, err))
	}
	finished()
	return s.explainParts(ctx, it, err)
}

// transmit runs a transfer, and prints its progress and receipt.
func (s *sender) transmit(ctx context.Context, c *client.Client, it item, f *os.File, id [16]byte) (err error) {
	offerTime := s.Timeout
	if sealed := it.size + it.size/25; s.quota > 0 && sealed > s.quota {
		s.Console.Warnf("note: %s (%s, plus padding) exceeds the relay's quota of %s per sender (its limit brep-inbox-sender-bytes), so it cannot wait there, and the recipient must be online meanwhile (sotto recv --follow)"+linkAdvice,
			it.name, console.InUnits(it.size), console.InUnits(s.quota))
	} else if s.Until != client.Read {
		offerTime += storeDelay
	}
	meter, start := &console.Progress{Console: s.Console, JSON: s.JSON}, time.Now()
	var furthest int64
	source := client.FileSource{
		Name: it.name, Size: it.size, Transfer: id, ReuseParts: true,
		Content: &watchedFile{f, func(offset int64) {
			if offset > furthest { // reading a part again is no progress
				furthest = offset
				s.Watchdog.Allow(offerTime)
			}
		}},
		Progress: func(done int64) {
			s.Watchdog.Allow(partTimeouts * s.Timeout)
			_ = meter.Report(it.name, s.To.String(), done, it.size, start)
		},
	}
	status := client.Read
	if s.Until == client.Read {
		err = c.SendFile(ctx, s.To, source)
	} else {
		status, err = c.SendOrStoreFile(ctx, s.To, source)
	}
	s.Console.ClearStatus()
	if err != nil {
		return err
	}
	return s.print(it, client.Receipt{ID: id, Status: status})
}

// explainParts says why a transfer has failed, if it has.
func (s *sender) explainParts(ctx context.Context, it item, err error) error {
	switch refused, _ := errors.AsType[*client.RefusedError](err); {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrFileRefused), errors.Is(err, client.ErrFileCancelled):
		return fmt.Errorf("%s was not accepted by %s: %s", it.name, s.Who(s.To), whyRefused(err))
	case errors.Is(err, client.ErrFileChanged):
		return fmt.Errorf("%s changed while it was being sent, so the transfer was cancelled; send it again when nothing writes to it, or send a copy", it.name)
	case errors.As(err, new(*fs.PathError)):
		return fmt.Errorf("the transfer of %s was cancelled: %w; send it again when it can be read", it.name, err)
	case refused != nil && (refused.Code == frame.CodeQuota || refused.Code == frame.CodeInboxFull):
		return fmt.Errorf("%s: %w"+linkAdvice, it.name, account.ExplainDelivery(err))
	case refused != nil:
		return fmt.Errorf("%s: %w", it.name, s.Explain(ctx, account.ExplainDelivery(err)))
	case account.TimedOut(ctx) && s.Status().Lost == nil:
		return fmt.Errorf("%s makes no progress: the recipient must be online (sotto recv --follow) if the relay cannot store the file, or with --until read"+linkAdvice, it.name)
	}
	return fmt.Errorf("%s: %w", it.name, s.Explain(ctx, account.ExplainDelivery(err)))
}

// whyRefused returns the reason that a recipient has given for ending a transfer, with its remedy.
func whyRefused(err error) string {
	switch {
	case errors.Is(err, client.ErrFileDiskFull):
		return "the recipient's disk is full; send it again when they have freed some space"
	case errors.Is(err, client.ErrFileUnwritable):
		return "the recipient cannot write to their directory; send it again when they have corrected that or chosen another --dir"
	case errors.Is(err, client.ErrFileLimit):
		return "it exceeds the recipient's --max-file or --max-dir; send it again when they have raised the limit"
	case errors.Is(err, client.ErrFileRoom):
		return "the recipient has too many transfers in progress; send it again in two minutes, when stalled ones give way"
	case errors.Is(err, client.ErrFileDamaged):
		return "what arrived does not match the file's checksum; send it again"
	case errors.Is(err, client.ErrFileStalled):
		return "the recipient has given up waiting for the rest; send it again"
	}
	return "the recipient has declined it; ask them what their program reports"
}

// A watchedFile reports each read. A large file is read once for its checksum before anything is sent,
// and that counts as progress.
type watchedFile struct {
	*os.File
	read func(offset int64)
}

func (w *watchedFile) ReadAt(b []byte, off int64) (int, error) {
	w.read(off)
	return w.File.ReadAt(b, off)
}
