// Package records keeps the small named records that the devices of an identity share through their relay
// (spec records.md). The device has a copy of each, from which it restores what the relay has lost.
//
// Names that begin with "app/" belong to the application, and all others to the client's own parts.
package records

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A Config has what a Table needs of its client.
type Config struct {
	Life        context.Context
	Identity    *crypto.Identity
	Logger      *slog.Logger
	Now         func() time.Time
	Stored      *store.Records
	Connections *exchange.Table
	Requests    *request.Table

	// RefusalCode returns the code of an error that is the relay's refusal, and otherwise zero.
	RefusalCode func(error) frame.Code
}

// A Merge combines the device's copy of a record with another version from the relay. Either may be the older
// one, or nil, and neither may be modified. It must keep every fact of both, so a removal has to be a fact too. If own
// adds nothing, it must return the bytes of theirs. After an error, or beyond MaxData, theirs replaces the copy.
type Merge func(own, theirs []byte) ([]byte, error)

// A Table holds the records of one identity. It makes no request before it is used, or has a copy from an earlier
// client. It is safe for concurrent use. Callers must not modify the data that it gives them.
type Table struct {
	cfg    Config
	sealer sealer

	used     chan struct{} // closed by markUsed
	markUsed func()
	noticed  chan struct{} // wakes Run
	stale    atomic.Bool   // the relay may have changes that the copies lack

	// The turn is held while the relay is asked, and guards the fields below it.
	turn     chan struct{}
	syncedOn *exchange.Conn
	slots    map[recordwire.ID]slot
	refused  map[recordwire.ID]bool // copies that the relay had no room for, on this connection

	mu      sync.Mutex
	merges  map[string]Merge
	copies  map[recordwire.ID]*record
	changed chans.Event // changed fires when a copy changes.
}

// Open reads the device's copies.
func Open(ctx context.Context, cfg Config) (*Table, error) {
	vault, err := cfg.Identity.RecordVault()
	if err != nil {
		return nil, err
	}
	t := &Table{
		cfg: cfg, sealer: sealer{identity: cfg.Identity, vault: vault, now: cfg.Now},
		used: make(chan struct{}), noticed: make(chan struct{}, 1), turn: make(chan struct{}, 1),
		slots: make(map[recordwire.ID]slot), refused: make(map[recordwire.ID]bool),
		merges: make(map[string]Merge), copies: make(map[recordwire.ID]*record),
	}
	t.markUsed = sync.OnceFunc(func() { close(t.used) })
	err = cfg.Stored.Load(ctx, func(id recordwire.ID, v recordwire.Version, sealed []byte) bool {
		r, err := t.sealer.open(id, v, sealed)
		if err == nil {
			t.copies[id] = r
			t.markUsed()
		}
		return err == nil
	})
	return t, err
}

// SetMerge must be called before Run. Of a record without a Merge, the version that was written later is kept.
func (t *Table) SetMerge(name string, merge Merge) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.merges[name] = merge
}

// Cached returns the data of the device's copy, or nil. It does no I/O, and is no use of the table.
func (t *Table) Cached(name string) []byte { return t.copyOf(t.cfg.Identity.RecordID(name)).content() }

// Watch returns the data of all copies whose names have a prefix, without the deleted ones, and a channel that is
// closed when any copy changes, through this device or another. It does no I/O, but has Run follow the relay.
func (t *Table) Watch(prefix string) (map[string][]byte, <-chan struct{}) {
	t.markUsed()
	t.mu.Lock()
	defer t.mu.Unlock()
	found := make(map[string][]byte)
	for _, r := range t.copies {
		if r.data != nil && strings.HasPrefix(r.name, prefix) {
			found[r.name] = r.data
		}
	}
	return found, t.changed.Next()
}

// Read returns a record's data after a Sync, or nil if it has none.
func (t *Table) Read(ctx context.Context, name string) (data []byte, err error) {
	err = t.withTurn(ctx, func(conn *exchange.Conn) error {
		current, err := t.current(ctx, conn, name)
		data = current.content()
		return err
	})
	return data, err
}

// Update replaces a record's data with the result of change, and returns when the relay has that. Empty data deletes
// the record, and unchanged data is not written. It waits for a connection.
//
// After a conflict, change is called again with the newer data. That may include its own earlier result, if a
// connection was lost. Of the table's methods, it may call only Cached and Watch.
//
// The error is that of change, ErrUnsupported, a *FullError, request.ErrTooLarge, or that of a request.
func (t *Table) Update(ctx context.Context, name string, change func(old []byte) ([]byte, error)) error {
	return t.withTurn(ctx, func(conn *exchange.Conn) error {
		return repeatOnConflict(ctx, func() error { return t.update(ctx, conn, name, change) })
	})
}

func (t *Table) update(ctx context.Context, conn *exchange.Conn, name string, change func([]byte) ([]byte, error)) error {
	old, err := t.current(ctx, conn, name)
	if err != nil {
		return err
	}
	data, err := change(old.content())
	if err != nil {
		return err
	}
	if len(data) > MaxData {
		return fmt.Errorf("%w: a record can have %d bytes, and this one has %d", request.ErrTooLarge, MaxData, len(data))
	}
	next := old
	if !bytes.Equal(data, old.content()) {
		next = t.sealer.seal(name, data, old.time())
	}
	if next == nil || next.version == t.slots[next.id].version {
		return nil
	}
	err = t.makeRoom(ctx, next.id)
	if err != nil {
		return err
	}
	err = t.put(ctx, next)
	if t.cfg.RefusalCode(err) == frame.CodeInternal {
		t.Notice() // the relay's store may have kept it all the same
	}
	if err != nil {
		return err
	}
	t.keep(next)
	return nil
}

// current syncs, and returns the copy of a record or nil. The caller holds the turn.
func (t *Table) current(ctx context.Context, conn *exchange.Conn, name string) (*record, error) {
	err := t.sync(ctx, conn)
	if err != nil {
		return nil, err
	}
	id := t.cfg.Identity.RecordID(name)
	if t.slots[id].err != nil {
		return nil, t.slots[id].err
	}
	return t.copyOf(id), nil
}

// makeRoom removes the oldest deletion from the relay, if a new record would be one too many.
func (t *Table) makeRoom(ctx context.Context, id recordwire.ID) error {
	_, exists := t.slots[id]
	if exists || len(t.slots) < recordwire.MaxRecords {
		return nil
	}
	var oldest *record
	for _, r := range t.allCopies() {
		if r.data == nil && r.version == t.slots[r.id].version && (oldest == nil || r.time() < oldest.time()) {
			oldest = r
		}
	}
	if oldest == nil {
		return nil
	}
	err := t.put(ctx, &record{id: oldest.id})
	if err == nil {
		t.forget(ctx, oldest.id)
	}
	return err
}

// withTurn waits for a connection to a relay that keeps records, and calls f with the turn.
func (t *Table) withTurn(ctx context.Context, f func(*exchange.Conn) error) error {
	t.markUsed()
	select {
	case t.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-t.turn }()
	conn, err := t.connection(ctx)
	if err != nil {
		return err
	}
	return f(conn)
}

func (t *Table) mergeFor(name string) Merge {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.merges[name]
}

func (t *Table) copyOf(id recordwire.ID) *record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.copies[id]
}

func (t *Table) allCopies() []*record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.copies))
}

// keep makes r the device's copy. The caller holds the turn.
func (t *Table) keep(r *record) {
	if t.copyOf(r.id) == r {
		return
	}
	t.cfg.Stored.Save(r.id, r.version, r.sealed)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.copies[r.id] = r
	t.changed.Fire()
}

// forget drops the copy of a deleted record. The caller holds the turn.
func (t *Table) forget(ctx context.Context, id recordwire.ID) {
	t.cfg.Stored.Delete(ctx, id)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.copies, id)
}
