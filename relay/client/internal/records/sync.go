package records

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// A deletion is not restored to a relay that has this many records, since it was probably removed to make room.
const crowded = recordwire.MaxRecords * 3 / 4

// syncPause is the least time between two comparisons that notices cause.
const syncPause = 100 * time.Millisecond

// Notice takes the relay's notice that a record has changed. It does not block.
func (t *Table) Notice() {
	t.stale.Store(true)
	chans.Signal(t.noticed)
}

// Run keeps the copies current from the table's first use until the client ends.
func (t *Table) Run() {
	life := t.cfg.Life
	select {
	case <-t.used:
	case <-life.Done():
		return
	}
	backoff := retry.Backoff{Min: time.Second, Max: 10 * time.Minute, Jitter: retry.HalfJitter}
	for failures := 0; ; {
		conn, err := t.cfg.Connections.Await(life)
		if err != nil {
			return
		}
		var again <-chan time.Time
		err = t.Refresh(life)
		if err == nil || errors.Is(err, ErrUnsupported) {
			failures = 0
		} else if conn.Context.Err() == nil && life.Err() == nil {
			t.cfg.Logger.Warn("client: cannot compare the identity's records with the relay's; trying again later", "err", err)
			again = time.After(backoff.Delay(failures))
			failures++
		}
		select {
		case <-t.noticed:
			retry.Sleep(conn.Context, syncPause)
		case <-again:
		case <-conn.Context.Done():
		}
	}
}

// Sync compares all records with the relay's, at the cost of one small request if none has changed. Afterwards, the
// copies include every write that had succeeded before the call. It waits for a connection.
func (t *Table) Sync(ctx context.Context) error {
	return t.withTurn(ctx, func(conn *exchange.Conn) error { return t.sync(ctx, conn) })
}

// Refresh is like Sync, but does nothing if the records have been compared on this connection, and the relay has
// not told of a change since.
func (t *Table) Refresh(ctx context.Context) error {
	return t.withTurn(ctx, func(conn *exchange.Conn) error {
		if t.syncedOn == conn && !t.stale.Load() {
			return nil
		}
		return t.sync(ctx, conn)
	})
}

// sync is called with the turn.
func (t *Table) sync(ctx context.Context, conn *exchange.Conn) error {
	if t.syncedOn != conn {
		clear(t.refused)
	}
	t.stale.Store(false)
	err := repeatOnConflict(ctx, func() error {
		err := t.download(ctx)
		if err != nil {
			return err
		}
		return t.restore(ctx)
	})
	if err != nil {
		t.stale.Store(true)
		if ctx.Err() != nil {
			t.Notice() // Run finishes what the caller has given up
		}
		return err
	}
	t.syncedOn = conn
	return nil
}

// download brings t.slots up to date, and takes what is new at the relay into the copies.
func (t *Table) download(ctx context.Context) error {
	list := recordwire.Message{Type: recordwire.ListVerb}
	answer, err := t.ask(ctx, list.Encode())
	if err != nil {
		return err
	}
	maps.DeleteFunc(t.slots, func(id recordwire.ID, _ slot) bool { return answer.Records[id] == recordwire.Version{} })
	for id, version := range answer.Records {
		own := t.copyOf(id)
		switch {
		case version == t.slots[id].version:
		case own != nil && version == own.version:
			t.slots[id] = slot{version: version, size: len(own.sealed)}
		default:
			err = t.fetch(ctx, id)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Peek returns a request for one record, and a function that finds the record's data in the relay's response, or returns nil.
// It serves a caller that cannot wait for the turn. The device's copy follows later.
func (t *Table) Peek(name string) (request []byte, dataOf func(response []byte) []byte) {
	t.markUsed()
	get := recordwire.Message{Type: recordwire.GetVerb, ID: t.cfg.Identity.RecordID(name)}
	return get.Encode(), func(response []byte) []byte {
		answer, err := recordwire.Decode(response)
		if err != nil {
			return nil
		}
		r, err := t.sealer.open(get.ID, answer.Version, answer.Data)
		if err != nil {
			return nil
		}
		return r.data
	}
}

// fetch takes one record from the relay. One that is not authentic counts as lost, and may be replaced.
func (t *Table) fetch(ctx context.Context, id recordwire.ID) error {
	get := recordwire.Message{Type: recordwire.GetVerb, ID: id}
	answer, err := t.ask(ctx, get.Encode())
	if err != nil {
		return err
	}
	s := slot{version: answer.Version, size: len(answer.Data)}
	theirs, err := t.sealer.open(id, answer.Version, answer.Data)
	if err == nil {
		t.keep(t.reconcile(t.copyOf(id), theirs))
	} else if errors.Is(err, errFormat) {
		s.err = err
	}
	t.slots[id] = s
	return nil
}

// reconcile returns what the device's copy becomes, given the relay's version. own may be nil.
func (t *Table) reconcile(own, theirs *record) *record {
	if own == nil || bytes.Equal(own.data, theirs.data) && theirs.time() >= own.time() {
		return theirs
	}
	merge := t.mergeFor(theirs.name)
	if merge == nil {
		if own.time() > theirs.time() {
			return own
		}
		return theirs
	}
	merged, err := merge(own.data, theirs.data)
	switch {
	case err != nil || len(merged) > MaxData || bytes.Equal(merged, theirs.data):
		return theirs
	case bytes.Equal(merged, own.data) && own.time() > theirs.time():
		return own
	}
	return t.sealer.seal(theirs.name, merged, max(own.time(), theirs.time()))
}

// restore uploads the copies that differ from the relay's records after a download.
func (t *Table) restore(ctx context.Context) error {
	for _, own := range t.allCopies() {
		s, isAtRelay := t.slots[own.id]
		if s.version == own.version || s.err != nil || t.refused[own.id] {
			continue
		}
		if !isAtRelay && own.data == nil && len(t.slots) >= crowded {
			t.forget(ctx, own.id)
			continue
		}
		err := t.put(ctx, own)
		if errors.Is(err, ErrFull) {
			t.cfg.Logger.Warn("client: cannot restore a record that the relay has lost; this device keeps its copy", "err", err)
			t.refused[own.id] = true
		} else if err != nil {
			return err
		}
	}
	return nil
}

// repeatOnConflict calls f until its result is not errConflict, but not for ever.
func repeatOnConflict(ctx context.Context, f func() error) error {
	const maxAttempts = 32
	backoff := retry.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for range maxAttempts {
		err := f()
		if err != errConflict {
			return err
		}
		if !retry.Sleep(ctx, backoff.Next()) {
			return ctx.Err()
		}
	}
	return errConflict
}
