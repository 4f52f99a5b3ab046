package mailbox

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// A sharedLedger remembers ids for all nodes of a cluster, each until a time. It is safe for
// concurrent use. Every lookup reads the state store:
//
//	bucket  that of the single relay's ledger, followed by ".shared-v1"
//	key     owner 32 ‖ id 16 ‖ the last millisecond in which it counts, u64 big-endian
//	value   empty
//
// Since the time is part of the key, an expired item can be deleted without a lock.
type sharedLedger struct {
	state    relay.State
	bucket   string
	log      *slog.Logger
	perOwner int

	// imported holds what a single relay recorded before its state moved to the cluster. No node
	// adds to it, so reading it once is enough.
	imported *ledger

	// The counts are those of the last scan, plus what this node has added since.
	mu       sync.Mutex
	counts   map[crypto.PublicKey]int
	total    int
	scanning bool
	nextScan time.Time
}

const (
	scanInterval = time.Minute

	// clockMargin is how long an expired item is kept for nodes whose clocks are behind.
	clockMargin = time.Minute

	sharedKeySize = len(crypto.PublicKey{}) + len(relay.ID{}) + 8
)

var errOwnerFull = errors.New("mailbox: too many recent requests of one key to remember")

func newSharedLedger(server *host.Server, bucket string, perOwner int, log *slog.Logger) *sharedLedger {
	return &sharedLedger{
		state: server.State, bucket: bucket + ".shared-v1", log: log, perOwner: min(perOwner, ledgerEach),
		imported: newLedger(server, bucket, log), counts: make(map[crypto.PublicKey]int),
	}
}

func sharedPrefix(owner crypto.PublicKey, id relay.ID) string {
	return string(owner[:]) + string(id[:])
}

func sharedKey(owner crypto.PublicKey, id relay.ID, until time.Time) string {
	return string(binary.BigEndian.AppendUint64([]byte(sharedPrefix(owner, id)), uint64(until.UnixMilli())))
}

// has reports whether an owner's id is on record.
func (l *sharedLedger) has(ctx context.Context, owner crypto.PublicKey, id relay.ID) (bool, error) {
	l.scanIfDue()
	if found, _, err := l.imported.has(ctx, owner, id); found || err != nil {
		return found, err
	}
	for item, err := range l.state.Range(ctx, l.bucket, sharedKey(owner, id, time.Now())) {
		return strings.HasPrefix(item.Key, sharedPrefix(owner, id)), err
	}
	return false, nil
}

// missing returns those of the ids that are not on record.
func (l *sharedLedger) missing(ctx context.Context, owner crypto.PublicKey, ids []relay.ID) (missing []relay.ID, err error) {
	var mu sync.Mutex
	err = inParallel(ids, func(id relay.ID) error {
		found, err := l.has(ctx, owner, id)
		if !found {
			mu.Lock()
			defer mu.Unlock()
			missing = append(missing, id)
		}
		return err
	})
	return missing, err
}

// add records ids until a time, inclusive. It fails with errOwnerFull, errLedgerFull or the error of
// the state store.
func (l *sharedLedger) add(ctx context.Context, owner crypto.PublicKey, until time.Time, ids ...relay.ID) error {
	l.scanIfDue()
	if err := l.reserve(owner, len(ids)); err != nil {
		return err
	}
	return inParallel(ids, func(id relay.ID) error { return l.state.Put(ctx, l.bucket, sharedKey(owner, id, until), nil) })
}

// remove undoes an add.
func (l *sharedLedger) remove(ctx context.Context, owner crypto.PublicKey, until time.Time, id relay.ID) error {
	return l.state.Delete(ctx, l.bucket, sharedKey(owner, id, until))
}

func (l *sharedLedger) reserve(owner crypto.PublicKey, n int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch count := l.counts[owner]; {
	case count+n > l.perOwner, count >= busyProofs && l.total >= ledgerMost/2:
		return errOwnerFull
	case l.total+n > ledgerMost:
		return errLedgerFull
	}
	l.counts[owner] += n
	l.total += n
	return nil
}

// scanIfDue starts a scan in the background. It ends at the first error, and so with the server.
func (l *sharedLedger) scanIfDue() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.scanning || time.Now().Before(l.nextScan) {
		return
	}
	l.scanning = true
	go func() {
		if err := l.scan(context.Background()); err != nil {
			l.log.Debug("mailbox: cannot delete expired records", "err", err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.scanning, l.nextScan = false, time.Now().Add(scanInterval)
	}()
}

// scan counts the items that have not expired, and deletes the others.
func (l *sharedLedger) scan(ctx context.Context) error {
	now := time.Now()
	counts, total := make(map[crypto.PublicKey]int), 0
	var expired []string
	for item, err := range l.state.Range(ctx, l.bucket, "") {
		if err != nil {
			return err
		}
		key := []byte(item.Key)
		if len(key) != sharedKeySize {
			continue
		}
		switch age := now.Sub(time.UnixMilli(int64(binary.BigEndian.Uint64(key[sharedKeySize-8:])))); {
		case age <= 0:
			counts[crypto.PublicKey(key)]++
			total++
		case age > clockMargin && len(expired) < ledgerMost:
			expired = append(expired, item.Key)
		}
	}
	l.mu.Lock()
	l.counts, l.total = counts, total
	l.mu.Unlock()
	if l.imported.doubtsClock() {
		return nil
	}
	return inParallel(expired, func(key string) error { return l.state.Delete(ctx, l.bucket, key) })
}

// inParallel calls f for each item, a few at a time so that the database can commit them together.
// It stops at an error, and returns the first one when all calls have ended.
func inParallel[T any](items []T, f func(T) error) error {
	const workers = 8
	var (
		next    atomic.Int64
		failure atomic.Pointer[error]
		wg      sync.WaitGroup
	)
	for range min(workers, len(items)) {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(items)) && failure.Load() == nil; i = next.Add(1) - 1 {
				if err := f(items[i]); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	wg.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}
