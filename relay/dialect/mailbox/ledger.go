package mailbox

import (
	"container/heap"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/indexheap"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// A ledger remembers ids, each until a time: in memory, and in a bucket of the
// state store, so that a restart does not forget them. It cleans itself as it is
// used. All methods may be called concurrently.
//
// An item of the bucket is a record: its key the last millisecond in which it
// counts, u64, and 8 random bytes; its value the owner's key and the ids, 16 bytes
// each. A record of floorID stands for all records of its owner that expire no later.
type ledger struct {
	state  relay.State
	bucket string
	log    *slog.Logger
	most   int // ids
	each   int // each limits the ids of one owner.

	loader *mirror.Loader // loader loads the ledger by calling read.

	doubtsClock func() bool // see host.Server.DoubtsClock

	mu      sync.Mutex
	failing bool // the last item could not be stored
	until   map[ledgerKey]int64
	owners  map[crypto.PublicKey]*account
	records indexheap.Heap[*record]
	dead    []string // keys of items to be deleted
}

// A ledgerKey is an id of an owner: what others remember does not concern him.
type ledgerKey struct {
	owner crypto.PublicKey
	id    relay.ID
}

// A record is what was added at once.
type record struct {
	key   string // key is the key of the record's item in the state store.
	until int64  // Unix milliseconds
	owner crypto.PublicKey
	ids   []relay.ID
	index int // index is the position in the heap.
}

// An account holds the records of one owner.
type account struct {
	ids     int
	records map[*record]struct{}
}

// count returns the number of ids in a, which may be nil.
func (a *account) count() int {
	if a == nil {
		return 0
	}
	return a.ids
}

// floorID is reserved for raiseFloor. The ids of proofs are hashes, so none equals it.
var floorID = relay.ID([]byte(label.MailboxFloor + "\x00"))

const (
	ledgerMost  = 1 << 20 // ledgerMost limits the ids, which take about 200 bytes each.
	ledgerEach  = 1 << 14
	sweepAtOnce = 4 // items deleted by one call; it adds one at most, so that keeps up
)

var errLedgerFull = errors.New("mailbox: too many recent requests to remember; lower the request rate or admit fewer contacts")

func newLedger(server *host.Server, bucket string, log *slog.Logger) *ledger {
	l := &ledger{
		state: server.State, doubtsClock: server.DoubtsClock, bucket: bucket, log: log, most: ledgerMost, each: ledgerEach,
		until: make(map[ledgerKey]int64), owners: make(map[crypto.PublicKey]*account),
	}
	l.loader = mirror.NewLoader("the mailbox's recent requests", log, l.read)
	return l
}

// has says whether an id of an owner is remembered, and how many of his are. The error
// is that of a state store that cannot be read.
func (l *ledger) has(ctx context.Context, owner crypto.PublicKey, id relay.ID) (has bool, count int, err error) {
	if err := l.loader.Load(ctx); err != nil {
		return false, 0, err
	}
	l.sweep(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	_, has = l.until[ledgerKey{owner, id}]
	return has, l.owners[owner].count(), nil
}

// add remembers ids until a time, inclusive, unless there are too many or the
// state store cannot be read. One that cannot be written is logged; what it
// did not take is remembered until a restart.
func (l *ledger) add(ctx context.Context, owner crypto.PublicKey, until time.Time, ids ...relay.ID) error {
	if err := l.loader.Load(ctx); err != nil {
		return err
	}
	r := newRecord(until.UnixMilli(), owner, ids)
	l.mu.Lock()
	if len(l.until)+len(ids) > l.most || l.owners[owner].count()+len(ids) > l.each {
		l.mu.Unlock()
		return errLedgerFull
	}
	l.insert(r)
	l.mu.Unlock()
	l.save(ctx, r)
	return nil
}

// size returns the number of remembered ids.
func (l *ledger) size() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.until)
}

// floor returns the expiry time up to which an owner's ids may have been forgotten early.
func (l *ledger) floor(owner crypto.PublicKey) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.UnixMilli(l.until[ledgerKey{owner, floorID}])
}

// raiseFloor replaces an owner's records that expire by the given time with a single one,
// and returns how many ids the owner has left. The bucket must have been read.
func (l *ledger) raiseFloor(ctx context.Context, owner crypto.PublicKey, to time.Time) int {
	floor := newRecord(to.UnixMilli(), owner, []relay.ID{floorID})
	l.mu.Lock()
	defer l.mu.Unlock()
	if floor.until > l.until[ledgerKey{owner, floorID}] {
		l.insert(floor)
		var replaced []string
		for r := range l.owners[owner].records {
			if r.until <= floor.until && r.key != floor.key {
				l.forget(r)
				replaced = append(replaced, r.key)
			}
		}
		l.mu.Unlock()
		l.save(context.WithoutCancel(ctx), floor) // Save the floor before the items that it replaces are deleted.
		l.mu.Lock()
		l.dead = append(l.dead, replaced...)
	}
	return l.owners[owner].count()
}

// save writes a record to the state store, and logs when that starts or stops failing.
func (l *ledger) save(ctx context.Context, r record) {
	err := l.state.Put(ctx, l.bucket, r.key, r.value())
	l.mu.Lock()
	changed := (err != nil) != l.failing
	l.failing = err != nil
	l.mu.Unlock()
	switch {
	case changed && err != nil:
		l.log.Error("mailbox: a restart will forget which requests have been answered; check the store's disk", "err", err)
	case changed:
		l.log.Info("mailbox: the state store accepts writes again")
	}
}

// insert takes a record into memory. The caller holds l.mu.
func (l *ledger) insert(r record) {
	heap.Push(&l.records, &r)
	a := l.owners[r.owner]
	if a == nil {
		a = &account{records: make(map[*record]struct{})}
		l.owners[r.owner] = a
	}
	a.ids += len(r.ids)
	a.records[&r] = struct{}{}
	for _, id := range r.ids {
		k := ledgerKey{r.owner, id}
		l.until[k] = max(l.until[k], r.until)
	}
}

// forget removes a record from memory. The caller holds l.mu.
func (l *ledger) forget(r *record) {
	heap.Remove(&l.records, r.index)
	for _, id := range r.ids {
		k := ledgerKey{r.owner, id}
		if l.until[k] == r.until { // else it has been added again
			delete(l.until, k)
		}
	}
	a := l.owners[r.owner]
	delete(a.records, r)
	if a.ids -= len(r.ids); a.ids == 0 {
		delete(l.owners, r.owner)
	}
}

// sweep forgets what is over, and deletes some of the items for that.
func (l *ledger) sweep(ctx context.Context) {
	now := time.Now().UnixMilli()
	l.mu.Lock()
	for len(l.records) > 0 && l.records[0].until < now {
		r := l.records[0]
		l.forget(r)
		l.dead = append(l.dead, r.key)
	}
	n := min(len(l.dead), sweepAtOnce)
	if n > 0 && l.doubtsClock() {
		n = 0
	}
	dead := l.dead[:n]
	l.dead = l.dead[n:]
	l.mu.Unlock()
	for _, key := range dead {
		// What stays for an error is found again after a restart.
		_ = l.state.Delete(ctx, l.bucket, key)
	}
}

// read reads the bucket. It changes nothing if it fails.
func (l *ledger) read(ctx context.Context) error {
	var all []record
	for item, err := range l.state.Range(ctx, l.bucket, "") {
		if err != nil {
			return err
		}
		if r, ok := parseRecord(item.Key, item.Value); ok {
			all = append(all, r)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range all {
		l.insert(r)
	}
	return nil
}

func newRecord(until int64, owner crypto.PublicKey, ids []relay.ID) record {
	key := binary.BigEndian.AppendUint64(nil, uint64(until))
	key = binary.BigEndian.AppendUint64(key, rand.Uint64())
	return record{key: string(key), until: until, owner: owner, ids: ids}
}

func (r *record) value() []byte {
	b := append([]byte(nil), r.owner[:]...)
	for _, id := range r.ids {
		b = append(b, id[:]...)
	}
	return b
}

func parseRecord(key string, value []byte) (r record, ok bool) {
	const owner, id = len(r.owner), len(relay.ID{})
	if len(key) != 16 || len(value) < owner+id || (len(value)-owner)%id != 0 {
		return record{}, false
	}
	r.key, r.until = key, int64(binary.BigEndian.Uint64([]byte(key)))
	r.owner = crypto.PublicKey(value[:owner])
	for b := value[owner:]; len(b) > 0; b = b[id:] {
		r.ids = append(r.ids, relay.ID(b))
	}
	return r, true
}

// Before and SetIndex implement indexheap.Item. The record that ends first is at the top.
func (r *record) Before(other *record) bool { return r.until < other.until }
func (r *record) SetIndex(i int)            { r.index = i }
