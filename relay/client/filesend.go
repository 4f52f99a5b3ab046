package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
)

const (
	// firstPart is how many bytes of a file go with its offer: few, as they come
	// unasked, and stay in the relay's window until the file is whole.
	firstPart = 16 << 10

	// firstReminder is how long a receiver may say nothing before the offer is sent
	// again: what it said can be lost when it is killed. Later ones take up to
	// 2^maxReminders times as long.
	firstReminder = 5 * time.Minute
	maxReminders  = 4

	// lostReminder replaces firstReminder when a reply may have been lost in a reconnect.
	lostReminder = 5 * time.Second

	// maxReturns is how often a receiver may go back without getting further in
	// between.
	maxReturns = 16
)

// A FileSource describes a file to send. If the content changes during the transfer, the
// receiver rejects it.
type FileSource struct {
	Name    string      // a base name, without a directory
	Size    int64       // in bytes, exactly
	Content io.ReaderAt // required, for an empty file too

	// Transfer is the ID of this transfer of this file to this recipient. If zero, a random ID
	// is used. Reusing an ID resumes an interrupted transfer, even after a restart of either
	// program.
	Transfer [16]byte

	// ReuseParts lets the relay recognise the parts that an interrupted SendOrStoreFile has left
	// there, so that they do not count against the quota twice. If it is set, Transfer may be used
	// again only after the Client has ended or crashed during the call, not after any other result.
	ReuseParts bool

	// Progress, if not nil, is called on SendFile's goroutine with the total number of bytes
	// that the receiver has written or, with SendOrStoreFile, the relay has stored, whenever that grows.
	Progress func(done int64)
}

// SendFile sends a file of any size in sealed parts. It returns nil once the receiver has
// verified the SHA-256 and saved the file under its final name. The content is read twice,
// first to compute the hash.
//
// SendFile sends one small part as an offer, and the rest after the receiver's [FilePolicy]
// has accepted it. It waits while the receiver is offline, resumes after reconnects, and
// returns ErrFileStalled after 7 days without progress. At most 16 parts of 256 KiB are in
// flight, so a slow receiver pauses the transfer and the relay does not buffer the whole file.
//
// If ctx is done or an error occurs, the transfer is cancelled at the receiver too. But if the
// Client ends, the receiver keeps the partial file for [FilePolicy].Idle, and the transfer can
// be resumed with FileSource.Transfer.
func (c *Client) SendFile(ctx context.Context, to crypto.PublicKey, f FileSource) error {
	return c.sendFile(ctx, to, f, nil)
}

// sendFile sends a file. If d is not nil, it may leave the file at the relay.
func (c *Client) sendFile(ctx context.Context, to crypto.PublicKey, f FileSource, d *deposit) error {
	if _, byHand := c.cfg.Contacts(to); byHand {
		return ErrFileContact
	}
	f.Name = wireName(f.Name)
	switch {
	case f.Size < 0 || f.Size > crypto.MaxTransferSize:
		return ErrTooLarge
	case !crypto.SafeFileName(f.Name):
		return fmt.Errorf("client: invalid file name: %w", crypto.ErrMalformed)
	case f.Content == nil:
		return ErrFileContent
	}
	if f.Transfer == [16]byte{} {
		f.Transfer = randomID()
	}
	s := &sending{
		c: c, to: to, source: f, deposit: d,
		layout: layout{f.Size, min(f.Size, firstPart)},
		status: &outgoing{have: -1, most: -1, changed: make(chan struct{}, 1), reconnected: make(chan struct{}, 1)},
		ended:  make(chan partResult), reminded: make(chan struct{}),
	}
	if err := s.hash(ctx); err != nil {
		return fmt.Errorf("client: reading the file: %w", err)
	}
	c.awaitFirstLogin(ctx)
	key := transferKey{to, f.Transfer}
	if !c.files.begin(key, s.status) {
		return ErrFileTransfer
	}
	defer c.files.end(key)

	ctx, withdraw := context.WithCancel(ctx)
	err := s.run(ctx)
	withdraw()
	s.parts.Wait()
	// A receiver that has postponed a deposit keeps its parts until it is told otherwise.
	over := d == nil && (errors.Is(err, ErrFileRefused) || errors.Is(err, ErrFileCancelled))
	if err != nil && c.life.Err() == nil && !over {
		s.cancel()
	}
	return err
}

// cancel tells the receiver that the transfer is over. It waits a second at most
// for the relay to know, as the program may end next.
func (s *sending) cancel() {
	ctx, stop := context.WithTimeout(s.c.life, time.Second)
	defer stop()
	ctl := crypto.TransferControl{Transfer: s.source.Transfer, Op: crypto.TransferCancel}
	p, err := s.c.sendControl(ctx, peer{key: s.to}, randomID(), ctl.Content())
	if err != nil {
		return // the receiver's patience will end
	}
	select {
	case <-p.settled:
	case <-ctx.Done():
	}
}

// A sending is a SendFile that runs. One goroutine owns it.
type sending struct {
	c       *Client
	to      crypto.PublicKey
	source  FileSource
	sum     [32]byte
	layout  layout
	status  *outgoing
	deposit *deposit // nil if the file is not to be left at the relay

	next    int64 // index of the part that is sent next
	ended   chan partResult
	highest int64 // index of the last part with a repeatable ID
	flying  int   // parts without a result
	shown   int64 // parts reported to Progress
	parts   sync.WaitGroup
	pauses  int

	reminders int
	unsure    bool          // a reply may have been lost
	reminding bool          // there is a reminder that the receiver has not read
	reminded  chan struct{} // the end of that

	pause <-chan time.Time // until the relay is worth another try; nil: none
}

// A partResult says what became of a part.
type partResult struct {
	index int64
	err   error
}

// hash computes the SHA-256 of the source.
func (s *sending) hash(ctx context.Context) error {
	h := sha256.New()
	if err := copyBytes(ctx, h, io.NewSectionReader(s.source.Content, 0, s.source.Size), s.source.Size); err != nil {
		return err
	}
	h.Sum(s.sum[:0])
	return nil
}

// copyBytes copies n bytes, unless ctx ends.
func copyBytes(ctx context.Context, w io.Writer, r io.Reader, n int64) error {
	for n > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		m, err := io.CopyN(w, r, min(n, 1<<20))
		n -= m
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
	}
	return nil
}

// run sends until the receiver has all.
func (s *sending) run(ctx context.Context) error {
	stalled, silent := time.NewTimer(retryTime), time.NewTimer(retryTime)
	defer stalled.Stop()
	defer silent.Stop()
	furthest := int64(-1)
	for {
		limit, have, err := s.heard()
		if err != nil {
			return err
		}
		if have > furthest {
			furthest, s.pauses, s.reminders = have, 0, 0
			stalled.Reset(retryTime)
			s.progress(have + 1)
		}
		if have == s.layout.parts()-1 {
			return nil
		}
		if s.deposit.isActive() {
			if limit = s.depositLimit(); s.deposit.complete {
				return nil
			}
		}
		var slot chan<- struct{} // nil: nothing is to be sent
		if s.pause == nil && s.next <= limit {
			slot = s.c.files.slots
		}
		silent.Reset(firstReminder << min(s.reminders, maxReminders))
		if s.unsure && slot == nil && s.flying == 0 {
			silent.Reset(lostReminder)
		}
		select {
		case <-s.status.changed:
			s.deposit.startAfter(depositAfterSilence)
		case <-s.deposit.due():
			s.deposit.active = true
		case <-s.status.reconnected:
			s.unsure = s.next > 0
		case <-silent.C:
			s.unsure = false
			if err := s.remind(ctx); err != nil {
				return err
			}
		case <-s.reminded:
			s.reminding = false
		case slot <- struct{}{}:
			if err := s.send(ctx); err != nil {
				return err
			}
		case r := <-s.ended:
			s.flying--
			if err := s.settled(r); err != nil {
				return err
			}
		case <-s.pause:
			s.pause = nil
			if s.deposit == nil {
				s.next = have + 1
			}
		case <-stalled.C:
			return ErrFileStalled
		case <-ctx.Done():
			return ctx.Err()
		case <-s.c.life.Done():
			return s.c.Err()
		}
	}
}

// progress reports that a number of parts have arrived.
func (s *sending) progress(parts int64) {
	if parts > s.shown && s.source.Progress != nil {
		s.shown = parts
		s.source.Progress(s.layout.offset(parts))
	}
}

// heard returns up to which part it may send, and which the receiver has.
func (s *sending) heard() (limit, have int64, err error) {
	o := s.status
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.cancelled && !o.accepted:
		return 0, 0, ErrFileRefused
	case o.cancelled:
		return 0, 0, ErrFileCancelled
	case o.returns > maxReturns:
		return 0, 0, ErrFileStalled
	}
	last := s.layout.parts() - 1
	o.have = min(o.have, last)
	s.next = max(s.next, o.have+1)
	if o.back {
		o.back, s.next = false, o.have+1
	}
	if o.accepted {
		limit = min(o.have+fileWindow, last)
	}
	return limit, o.have, nil
}

// send sends the next part. Its slot and its receipt are left to a goroutine.
func (s *sending) send(ctx context.Context) error {
	index := s.next
	p, err := s.piece(ctx, index)
	if err == nil {
		if s.deposit != nil {
			p.until, p.storeFirst = Stored, index == 0 || s.deposit.active
		}
		err = s.c.enqueue(ctx, p)
	}
	if err != nil {
		<-s.c.files.slots
		return err
	}
	s.next++
	s.flying++
	free := sync.OnceFunc(func() { <-s.c.files.slots })
	if index == 0 && s.deposit != nil {
		free() // if no relay says Stored, its receipt comes only after all other parts
	}
	s.parts.Go(func() {
		r, err := s.c.await(ctx, p)
		if err == nil && r.Status < p.until {
			err = ErrFileStalled
		}
		free()
		select {
		case s.ended <- partResult{index, err}:
		case <-ctx.Done():
		}
	})
	return nil
}

// remind sends the offer again, unless that is on its way: to a receiver who is
// away it goes once.
func (s *sending) remind(ctx context.Context) error {
	if s.reminding {
		return nil
	}
	p, err := s.piece(ctx, 0)
	if err == nil {
		p.until = Read
		err = s.c.enqueue(ctx, p)
	}
	if err != nil {
		return err
	}
	s.reminders++
	s.reminding = true
	s.status.expectReturn()
	s.parts.Go(func() {
		_, _ = s.c.await(ctx, p) // the transfer does not depend on it
		select {
		case s.reminded <- struct{}{}:
		case <-ctx.Done():
		}
	})
	return nil
}

// piece makes the message with a part.
func (s *sending) piece(ctx context.Context, index int64) (*pending, error) {
	content, err := s.part(index)
	if err != nil {
		return nil, err
	}
	p, err := s.c.prepare(ctx, s.to, Content{Content: content}, sendOptions{idPrefix: string(s.idPrefix(index))})
	if err == nil {
		p.piece = true
	}
	return p, err
}

// idPrefix returns how the ID of a part begins: like the transfer's, so that a later failure can
// be traced to the file. With ReuseParts, a part's first copy has the same ID in every attempt.
func (s *sending) idPrefix(index int64) []byte {
	prefix := s.source.Transfer[:4]
	if !s.source.ReuseParts || s.deposit == nil || index <= s.highest {
		return prefix
	}
	s.highest = index
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %x %d", s.source.Transfer, s.sum, index))
	return slices.Concat(prefix, sum[:12])
}

// part reads a part.
func (s *sending) part(index int64) (crypto.Content, error) {
	p := crypto.TransferPart{
		Transfer: s.source.Transfer, Index: uint32(index), Last: index == s.layout.parts()-1,
		Data: make([]byte, s.layout.length(index)),
	}
	n, err := s.source.Content.ReadAt(p.Data, s.layout.offset(index))
	switch {
	case n == len(p.Data): // EOF may be told with the last bytes
	case errors.Is(err, io.EOF):
		return crypto.Content{}, fmt.Errorf("client: reading the file: %w", io.ErrUnexpectedEOF)
	default:
		return crypto.Content{}, fmt.Errorf("client: reading the file: %w", err)
	}
	if index == 0 {
		p.Header = &crypto.TransferHeader{Name: s.source.Name, Size: s.source.Size, SHA256: s.sum}
	}
	content, err := p.Content()
	if err != nil {
		return crypto.Content{}, fmt.Errorf("client: content: %w", err)
	}
	return content, nil
}

// settled takes what has become of a part.
func (s *sending) settled(r partResult) error {
	switch d := s.deposit; {
	case r.err == nil:
		if r.index == 0 && d.due() == nil {
			d.startAfter(depositAfterOffer)
		}
		return nil
	case !isPassing(r.err), d.isActive() && s.status.isUnanswered() && isFull(r.err):
		return r.err
	case d != nil && r.index == 0:
		s.deposit = nil // there is no room, but the receiver may be online
	case d != nil:
		s.next = min(s.next, r.index)
	}
	if s.pause == nil {
		s.pause = time.After(refusalBackoff.Delay(s.pauses))
		s.pauses++
	}
	return nil
}

// isPassing reports whether err is a temporary refusal by the relay.
func isPassing(err error) bool {
	var refused *RefusedError
	if !errors.As(err, &refused) {
		return false
	}
	switch refused.Code {
	case frame.CodeRateLimited, frame.CodeOverloaded, frame.CodeQuota, frame.CodeInboxFull, frame.CodeStorageFull:
		return true
	}
	return false
}

// refusalBackoff is how long a transfer waits after the relay has refused one of its messages.
var refusalBackoff = retry.Backoff{Min: time.Second, Max: time.Minute, Jitter: retry.NoJitter}
