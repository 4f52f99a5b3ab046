package store

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
)

// A journal record has the key number u64, and the value
// version u8 ‖ recipient 32 ‖ creation time u64 ms ‖ awaited receipt u8 ‖ frame.
const (
	journalVersion = 1
	journalHead    = 1 + 32 + 8 + 1
)

// The receipts that an Entry can await. They are the values of client.Status.
const (
	UntilHanded = 2
	UntilStored = 3
	UntilRead   = 4
)

// MaxPayload is the largest payload of an Entry.
const MaxPayload = 4 << 20

// eraseDelay is how long EraseSoon waits for more entries.
const eraseDelay = 100 * time.Millisecond

// An Entry is an outgoing message that has no final receipt yet.
type Entry struct {
	Number uint64 // from Journal.Next
	To     crypto.PublicKey
	Made   time.Time
	Until  uint8
	Frame  frame.Brep
}

// A Journal persists the messages of an outbox, in order.
type Journal struct {
	bucket *bucket
	last   atomic.Uint64   // the highest number in use
	ctx    context.Context // of the eraser
	cancel context.CancelFunc
	eraser sync.WaitGroup

	beforeErase func() // if not nil, the eraser calls it before each batch

	mu       sync.Mutex
	stale    []string    // keys to delete
	erasing  bool        // the eraser is running
	deferred []string    // keys that wait for others before they become stale
	timer    *time.Timer // ends that wait
}

// OpenJournal returns the journal and its entries, oldest first.
func (s *Store) OpenJournal(ctx context.Context) (*Journal, []Entry, error) {
	j := &Journal{bucket: s.bucket(OutboxBucket)}
	var entries []Entry
	err := j.bucket.load(ctx, func(item inbox.Item) error {
		if len(item.Key) == 8 { // even if it cannot be decoded, so that it is not overwritten
			j.last.Store(binary.BigEndian.Uint64([]byte(item.Key)))
		}
		e, err := decodeEntry(item, s.Identity.Public())
		if err == nil {
			e.Made = notFuture(e.Made, time.Now())
			entries = append(entries, e)
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	j.last.Store(startNumber(j.last.Load()))
	j.ctx, j.cancel = context.WithCancel(context.Background())
	return j, entries, nil
}

// Next returns an unused number that is higher than all earlier ones.
func (j *Journal) Next() uint64 { return j.last.Add(1) }

// Put writes an entry.
func (j *Journal) Put(ctx context.Context, e *Entry) error {
	return wrap(j.bucket.state.Put(ctx, j.bucket.name, numberKey(e.Number), e.encode()))
}

// Erase deletes an entry in the background. It does not block.
func (j *Journal) Erase(number uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stale = append(j.stale, numberKey(number))
	j.startErasing()
}

// EraseSoon is like Erase, but first collects a batch of entries for up to eraseDelay. A Put has to
// wait for the disk write of a deletion that is under way, so there should be few of those.
func (j *Journal) EraseSoon(number uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.deferred = append(j.deferred, numberKey(number))
	switch len(j.deferred) {
	case 1:
		j.timer = time.AfterFunc(eraseDelay, j.eraseDeferred)
	case batchSize:
		j.startErasing()
	}
}

func (j *Journal) eraseDeferred() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.startErasing()
}

// startErasing has all stale and deferred keys deleted. The caller holds mu.
func (j *Journal) startErasing() {
	if len(j.deferred) > 0 {
		j.timer.Stop()
		j.stale, j.deferred = append(j.stale, j.deferred...), j.deferred[:0]
	}
	if !j.erasing && len(j.stale) > 0 {
		j.erasing = true
		j.eraser.Go(j.eraseStale)
	}
}

func (j *Journal) eraseStale() {
	for {
		j.mu.Lock()
		if j.ctx.Err() != nil { // Close has given up, and the last batch has reported that
			j.stale = nil
		}
		keys := takeBatch(&j.stale)
		j.erasing = len(keys) > 0
		j.mu.Unlock()
		if len(keys) == 0 {
			return
		}
		if j.beforeErase != nil {
			j.beforeErase()
		}
		j.bucket.deleteBatches(j.ctx, keys)
	}
}

// Close waits for background deletions, and cancels them after Timeout. Erase and EraseSoon must
// not be called afterwards.
func (j *Journal) Close() {
	j.eraseDeferred()
	t := time.AfterFunc(Timeout, j.cancel)
	j.eraser.Wait()
	t.Stop()
	j.cancel()
}

func (e *Entry) encode() []byte {
	b := append(make([]byte, 0, journalHead+e.Frame.Size()), journalVersion)
	b = append(b, e.To[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Made.UnixMilli()))
	return e.Frame.Append(append(b, e.Until))
}

func decodeEntry(item inbox.Item, sender crypto.PublicKey) (Entry, error) {
	b := item.Value
	if len(item.Key) != 8 || len(b) < journalHead || b[0] != journalVersion {
		return Entry{}, ErrRecord
	}
	f, err := frame.DecodeBrep(b[journalHead:])
	e := Entry{
		Number: binary.BigEndian.Uint64([]byte(item.Key)),
		To:     crypto.PublicKey(b[1:33]),
		Made:   time.UnixMilli(int64(binary.BigEndian.Uint64(b[33:]))),
		Until:  b[41],
		Frame:  f,
	}
	if err != nil || e.Number == 0 || e.Until < UntilHanded || e.Until > UntilRead || !isJournalFrame(&f, sender) {
		return Entry{}, ErrRecord
	}
	return e, nil
}

// isJournalFrame reports whether a client with this key could have put f into its journal.
func isJournalFrame(f *frame.Brep, sender crypto.PublicKey) bool {
	switch f.Type {
	case frame.TypeData, frame.TypeSignedData, frame.TypeEncryptedData, frame.TypeSealed:
		return f.Sender == sender && f.ID != [16]byte{} && f.Flags&^frame.FlagStore == frame.FlagReceipt && len(f.Payload) <= MaxPayload
	}
	return false
}
