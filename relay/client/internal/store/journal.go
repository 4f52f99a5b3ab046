package store

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
)

// eraseDelay is how long EraseSoon waits for more entries.
const eraseDelay = 100 * time.Millisecond

// trimDelay is how long an entry may stay in a shared record after EraseSoon. Most records are deleted whole before that.
const trimDelay = time.Second

// A Journal persists the messages of an outbox, in order.
type Journal struct {
	bucket *bucket
	last   atomic.Uint64   // the highest number in use
	ctx    context.Context // ctx is the eraser's context.
	cancel context.CancelFunc
	eraser sync.WaitGroup
	hurry  chan struct{} // has a capacity of one; signaled if Erase was called since the eraser took its batch

	open       context.Context // cancelled by Close
	markClosed context.CancelFunc

	beforeErase func() // if not nil, the eraser calls it before each batch

	mu       sync.Mutex
	stale    []string      // keys to delete
	erasing  bool          // the eraser is running
	tried    chan struct{} // what Erase returns until the eraser has taken all stale keys; may be nil
	deferred []string      // keys that wait for others before they become stale
	timer    *time.Timer   // ends that wait

	shared   map[uint64]*sharedRecord // shared is keyed by the numbers of the records' entries.
	outdated []*sharedRecord          // outdated holds the records that must be written again.
	trimmer  *time.Timer              // runs trim, or nil
}

// A sharedRecord holds several entries, and is deleted with the last of them. It is guarded by Journal.mu.
type sharedRecord struct {
	key     string
	entries []*Entry // entries holds the entries that are not erased.
	written int      // how many the Store has, or will have after a rewrite that is due
}

func newJournal(b *bucket) *Journal {
	j := &Journal{bucket: b, hurry: make(chan struct{}, 1), shared: make(map[uint64]*sharedRecord)}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	j.open, j.markClosed = context.WithCancel(context.Background())
	return j
}

// OpenJournal returns the journal and its entries, oldest first.
func (s *Store) OpenJournal(ctx context.Context) (*Journal, []Entry, error) {
	j := newJournal(s.bucket(OutboxBucket))
	var records [][]*Entry
	err := j.bucket.load(ctx, func(item inbox.Item) error {
		if len(item.Key) == 8 { // even if it cannot be decoded, so that it is not overwritten
			j.last.Store(binary.BigEndian.Uint64([]byte(item.Key)))
		}
		record, err := decodeEntries(item, s.Identity.Public())
		if err == nil {
			records = append(records, record)
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	j.last.Store(startNumber(j.last.Load()))
	var entries []Entry
	for _, record := range records {
		for i, e := range record {
			if i > 0 {
				e.Number = j.Next()
			}
			e.Made = notFuture(e.Made, time.Now())
			entries = append(entries, *e)
		}
		j.share(record)
	}
	return j, entries, nil
}

// Next returns an unused number that is higher than all earlier ones.
func (j *Journal) Next() uint64 { return j.last.Add(1) }

// Put writes one or more entries as one record. They must not change afterwards.
func (j *Journal) Put(ctx context.Context, entries ...*Entry) error {
	j.share(entries)
	return wrap(j.bucket.state.Put(ctx, j.bucket.name, numberKey(entries[0].Number), encodeEntries(entries)))
}

// share notes that entries are in one record, which has the number of the first.
func (j *Journal) share(entries []*Entry) {
	if len(entries) == 1 {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	r := &sharedRecord{key: numberKey(entries[0].Number), entries: slices.Clone(entries), written: len(entries)}
	for _, e := range entries {
		j.shared[e.Number] = r
	}
}

// remove returns the key of an entry's record if that can be deleted now, and otherwise the record. The caller holds mu.
func (j *Journal) remove(number uint64) (key string, rest *sharedRecord) {
	r := j.shared[number]
	if r == nil {
		return numberKey(number), nil
	}
	delete(j.shared, number)
	i := slices.IndexFunc(r.entries, func(e *Entry) bool { return e.Number == number })
	r.entries = slices.Delete(r.entries, i, i+1)
	if len(r.entries) == 0 {
		return r.key, nil
	}
	return "", r
}

// rewrite has the eraser write a record without its erased entries. The caller holds mu.
func (j *Journal) rewrite(r *sharedRecord) {
	r.written = len(r.entries)
	if !slices.Contains(j.outdated, r) {
		j.outdated = append(j.outdated, r)
	}
}

// Erase deletes entries in the background. It does not block. It tries at once even after a failure, since the Store
// may work again. The channel is closed when the entries are deleted, or the Store has failed.
func (j *Journal) Erase(numbers ...uint64) (tried <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, number := range numbers {
		key, rest := j.remove(number)
		if rest != nil {
			j.rewrite(rest)
		} else {
			j.stale = append(j.stale, key)
		}
	}
	chans.Signal(j.hurry)
	if j.tried == nil {
		j.tried = make(chan struct{})
	}
	j.startErasing()
	return j.tried
}

// EraseSoon is like Erase, but first collects a batch of entries for up to eraseDelay. A Put has to
// wait for the disk write of a deletion that is under way, so there should be few of those.
func (j *Journal) EraseSoon(number uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	key, rest := j.remove(number)
	if rest != nil {
		if j.trimmer == nil {
			j.trimmer = time.AfterFunc(trimDelay, j.trim)
		}
		return
	}
	j.deferred = append(j.deferred, key)
	switch len(j.deferred) {
	case 1:
		j.timer = time.AfterFunc(eraseDelay, j.eraseDeferred)
	case batchSize:
		j.startErasing()
	}
}

// trim erases all that EraseSoon has left.
func (j *Journal) trim() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.trimmer != nil {
		j.trimmer.Stop()
		j.trimmer = nil
	}
	for _, r := range j.shared {
		if len(r.entries) < r.written {
			j.rewrite(r)
		}
	}
	j.startErasing()
}

func (j *Journal) eraseDeferred() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.startErasing()
}

// startErasing has all stale and deferred keys deleted, and outdated records written. The caller holds mu.
func (j *Journal) startErasing() {
	if len(j.deferred) > 0 {
		j.timer.Stop()
		j.stale, j.deferred = append(j.stale, j.deferred...), j.deferred[:0]
	}
	if !j.erasing && len(j.stale)+len(j.outdated) > 0 {
		j.erasing = true
		j.eraser.Go(j.eraseStale)
	}
}

func (j *Journal) eraseStale() {
	for failures := 0; ; {
		j.mu.Lock()
		if j.ctx.Err() != nil { // Close has given up, and the last batch has reported that
			j.stale = nil
			j.outdated = nil
		}
		chans.Poll(j.hurry)
		keys := takeBatch(&j.stale)
		outdated := j.outdated
		j.outdated = nil
		hasWork := len(keys)+len(outdated) > 0
		j.erasing = hasWork
		release := func() {}
		if len(j.stale) == 0 || failures > 0 {
			release = j.takeWaiters()
		}
		j.mu.Unlock()
		if !hasWork {
			release()
			return
		}
		unwritten := slices.DeleteFunc(outdated, j.writeRest)
		if j.beforeErase != nil {
			j.beforeErase()
		}
		if j.bucket.deleteBatches(j.ctx, keys) {
			keys = nil
		}
		release()
		if len(keys)+len(unwritten) == 0 {
			failures = 0
			continue
		}
		j.retryAfter(retry.OutageBackoff.Delay(failures), keys, unwritten)
		failures++
	}
}

// takeWaiters returns a function that closes the channel that the calls of Erase have returned so far. The caller holds mu.
func (j *Journal) takeWaiters() (release func()) {
	tried := j.tried
	j.tried = nil
	return func() {
		if tried != nil {
			close(tried)
		}
	}
}

// retryAfter waits for pause, and then gives the failed work back to the eraser. Without a retry, the next client would send
// a letter that has failed or was cancelled. Erase ends the pause early. So does Close, which allows one more attempt.
func (j *Journal) retryAfter(pause time.Duration, keys []string, unwritten []*sharedRecord) {
	if j.open.Err() != nil {
		return
	}
	select {
	case <-time.After(pause):
	case <-j.hurry:
	case <-j.open.Done():
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stale = append(j.stale, keys...)
	for _, r := range unwritten {
		j.rewrite(r)
	}
}

// writeRest rewrites a shared record with its remaining entries. It runs on the eraser's goroutine, so it cannot
// overtake the deletion of the record. It returns false if the Store has failed.
func (j *Journal) writeRest(r *sharedRecord) bool {
	j.mu.Lock()
	entries := slices.Clone(r.entries)
	j.mu.Unlock()
	return len(entries) == 0 || j.ctx.Err() != nil || j.bucket.tryPut(r.key, encodeEntries(entries))
}

// Close waits for background deletions, and cancels them after Timeout. Erase and EraseSoon must
// not be called afterwards.
func (j *Journal) Close() {
	j.trim()
	j.markClosed()
	t := time.AfterFunc(Timeout, j.cancel)
	j.eraser.Wait()
	t.Stop()
	j.cancel()
}
