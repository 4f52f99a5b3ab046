package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

const (
	// FirstPartSize is how many bytes of a file are sent with its offer. It is small because they
	// arrive unrequested, and may stay in the relay's window until the file is complete.
	FirstPartSize = 16 << 10

	// Window is how many parts are sent beyond those that the receiver has confirmed.
	Window = 16

	// stallTimeout ends an upload that makes no progress.
	stallTimeout = 7 * 24 * time.Hour

	// reminderAfterReconnect replaces reminderBackoff when a reply may have been lost.
	reminderAfterReconnect = 5 * time.Second
)

// reminderBackoff is how long a receiver may be silent before the offer is sent again. Its
// answer can get lost if it is killed.
var reminderBackoff = retry.Backoff{Min: 5 * time.Minute, Max: 80 * time.Minute, Jitter: retry.NoJitter}

// An upload is an outgoing transfer. It belongs to the goroutine that called Manager.Send.
type upload struct {
	life     context.Context
	courier  Courier
	slots    chan struct{} // shared with the other uploads
	to       crypto.PublicKey
	source   Source
	sum      [32]byte
	layout   layout
	feedback *feedback
	deposit  *deposit // nil if the file is not to be left at the relay

	// The receiver would notice a change only at the end, when the sender may have left.
	checksums  []uint32 // checksums holds the checksum that each part had when sum was computed.
	unreadable bool     // the upload has failed because of its source

	next       int64 // index of the part to send next
	repeatable int64 // index of the last part that was sent with a repeatable ID
	shown      int64 // parts reported to Source.Progress
	inFlight   int   // parts without a result
	results    chan partResult
	waiters    sync.WaitGroup  // goroutines that seal parts and wait for their receipts
	queued     <-chan struct{} // closed when the latest part has been queued or has failed

	pause   <-chan time.Time // not nil while waiting after a refusal
	pauses  int
	refusal error // the latest result, if that was a temporary refusal

	reminders int
	unsure    bool          // a reply may have been lost
	reminding bool          // the receiver has not read the latest reminder
	reminded  chan struct{} // receives when it has
}

type partResult struct {
	index   int64
	refusal frame.Code
	err     error
}

// hash computes the SHA-256 of the source, and the checksums of its parts.
func (u *upload) hash(ctx context.Context) error {
	h, buf := sha256.New(), make([]byte, min(u.source.Size, filepart.MaxPartSize))
	for index := range u.layout.parts() {
		data := buf[:u.layout.length(index)]
		if err := cmp.Or(ctx.Err(), u.read(data, index)); err != nil {
			return err
		}
		h.Write(data)
		u.checksums = append(u.checksums, crc32.ChecksumIEEE(data))
	}
	h.Sum(u.sum[:0])
	return nil
}

// read fills data with a part of the source.
func (u *upload) read(data []byte, index int64) error {
	switch n, err := u.source.Content.ReadAt(data, u.layout.offset(index)); {
	case errors.Is(err, ErrChanged):
		return err
	case n == len(data): // EOF may come with the last bytes
		return nil
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%w: it is shorter than %d bytes: %w", ErrChanged, u.source.Size, io.ErrUnexpectedEOF)
	default:
		return fmt.Errorf("client: reading the file: %w", err)
	}
}

// run sends parts until the receiver has them all, or the relay has stored them all.
func (u *upload) run(ctx context.Context) error {
	stalled, silent := time.NewTimer(stallTimeout), time.NewTimer(stallTimeout)
	defer stalled.Stop()
	defer silent.Stop()
	last, furthest := u.layout.parts()-1, int64(-1)
	for {
		at, err := u.feedback.poll(last)
		if err != nil {
			return err
		}
		if at.rewind || u.next <= at.have {
			u.next = at.have + 1
		}
		if at.have > furthest {
			furthest, u.pauses, u.reminders = at.have, 0, 0
			stalled.Reset(stallTimeout)
			u.showProgress(at.have + 1)
		}
		if at.have == last {
			return nil
		}
		if u.deposit.isActive() {
			if at.limit = u.depositLimit(); u.deposit.complete {
				return nil
			}
		}
		var slot chan<- struct{} // nil if there is nothing to send
		if u.pause == nil && u.next <= at.limit {
			slot = u.slots
		}
		silent.Reset(reminderBackoff.Delay(u.reminders))
		if u.unsure && slot == nil && u.inFlight == 0 {
			silent.Reset(reminderAfterReconnect)
		}
		select {
		case <-u.feedback.changed:
			u.deposit.startAfter(depositAfterSilence)
		case <-u.deposit.due():
			u.deposit.active = true
		case <-u.feedback.reconnected:
			u.unsure = u.next > 0
		case <-silent.C:
			u.unsure = false
			err = u.remind(ctx)
		case <-u.reminded:
			u.reminding = false
		case slot <- struct{}{}:
			err = u.sendNext(ctx)
		case r := <-u.results:
			u.inFlight--
			err = u.handleResult(r)
		case <-u.pause:
			u.pause = nil
			if u.deposit == nil {
				u.next = at.have + 1
			}
		case <-stalled.C:
			err = u.withRefusal(ErrStalled)
		case <-ctx.Done():
			err = u.withRefusal(ctx.Err())
		case <-u.life.Done():
			err = u.withRefusal(ErrStopped)
		}
		if err != nil {
			return err
		}
	}
}

// withRefusal adds to err what the upload was waiting for, if that was the relay.
func (u *upload) withRefusal(err error) error {
	if u.refusal == nil {
		return err
	}
	return &WaitError{err, u.refusal}
}

// A WaitError means that an upload has ended while it was waiting to retry a part that the relay refused.
type WaitError struct{ Err, Refusal error }

func (e *WaitError) Error() string {
	return fmt.Sprintf("%v; the transfer was held up by: %v", e.Err, e.Refusal)
}
func (e *WaitError) Unwrap() []error { return []error{e.Err, e.Refusal} }

// showProgress reports that a number of parts have arrived.
func (u *upload) showProgress(parts int64) {
	if parts > u.shown && u.source.Progress != nil {
		u.shown = parts
		u.source.Progress(u.layout.offset(parts))
	}
}

// sendNext reads the next part and sends it in the background, so that several parts can be sealed
// at once. It takes over the slot that the caller has acquired.
func (u *upload) sendNext(ctx context.Context) error {
	index, free := u.next, sync.OnceFunc(func() { <-u.slots })
	content, err := u.readPart(index)
	if err != nil {
		free()
		return err
	}
	o := PartOptions{IDPrefix: u.idPrefix(index), Quiet: index > 0, After: u.queued}
	if u.deposit != nil {
		o.Until, o.StoreFirst = Stored, index == 0 || u.deposit.active
	}
	queued := make(chan struct{})
	u.queued = queued
	u.next++
	u.inFlight++
	u.waiters.Go(func() {
		r := partResult{index: index}
		sent, err := u.courier.SendPart(ctx, u.to, content, o)
		close(queued)
		if index == 0 && o.Until != Handed {
			free() // its receipt may come only after all other parts
		}
		if r.err = err; err == nil {
			r.refusal, r.err = sent.Wait(ctx)
		}
		free()
		select {
		case u.results <- r:
		case <-ctx.Done():
		}
	})
	return nil
}

// handleResult returns an error if the result of a part ends the transfer. After a temporary
// refusal it starts a pause.
func (u *upload) handleResult(r partResult) error {
	if u.refusal = nil; isTemporary(r.refusal) {
		u.refusal = r.err
	}
	switch d := u.deposit; {
	case r.err == nil:
		if r.index == 0 && d.due() == nil {
			d.startAfter(depositAfterOffer)
		}
		return nil
	case !isTemporary(r.refusal), d.isActive() && !u.feedback.isAccepted() && isFull(r.refusal):
		return r.err
	case d != nil && r.index == 0:
		u.deposit = nil // there is no room, but the receiver may be online
	case d != nil:
		u.next = min(u.next, r.index)
	}
	if u.pause == nil {
		u.pause = time.After(refusalBackoff.Delay(u.pauses))
		u.pauses++
	}
	return nil
}

// remind sends the offer again, unless the previous reminder is still unread. An absent receiver
// thus gets only one.
func (u *upload) remind(ctx context.Context) error {
	if u.reminding {
		return nil
	}
	offer, err := u.readPart(0)
	if err != nil {
		return err
	}
	options := PartOptions{IDPrefix: u.idPrefix(0), Quiet: true, Until: Read, After: u.queued}
	sent, err := u.courier.SendPart(ctx, u.to, offer, options)
	if err != nil {
		return err
	}
	u.reminders++
	u.reminding = true
	u.feedback.expectRewind()
	u.waiters.Go(func() {
		_, _ = sent.Wait(ctx) // the transfer does not depend on it
		select {
		case u.reminded <- struct{}{}:
		case <-ctx.Done():
		}
	})
	return nil
}

// idPrefix returns how the ID of a part begins: like the transfer's, so that a later failure can
// be traced to the file. With ReuseParts, a part's first copy has the same ID in every attempt.
func (u *upload) idPrefix(index int64) []byte {
	prefix := u.source.Transfer[:4]
	if !u.source.ReuseParts || u.deposit == nil || index <= u.repeatable {
		return prefix
	}
	u.repeatable = index
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %x 0", u.source.Transfer, u.sum))
	id := slices.Concat(prefix, sum[:12])
	binary.BigEndian.PutUint32(id[4:], binary.BigEndian.Uint32(id[4:])+uint32(index)) // the markers leave no room for a hash of each part
	return id
}

// readPart returns the content of a part. Its data is read directly behind its encoded head.
func (u *upload) readPart(index int64) (crypto.Content, error) {
	p := filepart.Part{Transfer: u.source.Transfer, Index: uint32(index), Last: index == u.layout.parts()-1}
	if index == 0 {
		p.Header = &filepart.Header{Name: u.source.Name, Size: u.source.Size, SHA256: u.sum}
	}
	content, err := p.Content()
	if err != nil {
		return crypto.Content{}, fmt.Errorf("client: content: %w", err)
	}
	head, length := len(content.Data), u.layout.length(index)
	content.Data = append(content.Data, make([]byte, length)...)
	err = u.read(content.Data[head:], index)
	if err == nil && crc32.ChecksumIEEE(content.Data[head:]) != u.checksums[index] {
		err = ErrChanged
	}
	u.unreadable = err != nil
	return content, err
}
