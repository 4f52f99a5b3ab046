package filestore

import (
	"context"
	"encoding/binary"
	"math/rand/v2"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// A table holds the records in the State, and keeps the ledger in step with them.
type table struct {
	config *Config
	ledger ledger
	locks  statelock.Locks
}

// get returns the zero record for an unknown file.
func (t *table) get(ctx context.Context, id fileframe.ID) (record, error) {
	stored, err := t.stored(ctx, id)
	if err != nil {
		return stored, err
	}
	return t.inForce(ctx, id, stored)
}

// inForce returns the record that is in effect for a stored record. The two differ for a brief file, which does not
// expire while it waits for its extension.
func (t *table) inForce(ctx context.Context, id fileframe.ID, stored record) (record, error) {
	if !stored.isGone() {
		return stored, nil
	}
	return t.extended(ctx, id, stored)
}

func (t *table) stored(ctx context.Context, id fileframe.ID) (record, error) {
	value, ok, err := t.config.State.Get(ctx, recordBucket, string(id[:]))
	if !ok || err != nil {
		return record{}, err
	}
	return decodeRecord(value)
}

// update lets edit change a record, while no other node does, and returns the result. Growth must fit the
// quotas. A record whose stage becomes absent is deleted.
func (t *table) update(ctx context.Context, id fileframe.ID, edit func(*record) error) (r record, err error) {
	state := t.config.State
	err = t.locks.Do(ctx, state, recordBucket, string(id[:]), func(ctx context.Context) error {
		old, err := t.stored(ctx, id)
		if err == nil {
			r, err = t.inForce(ctx, id, old)
		}
		if err != nil {
			return err
		}
		if err := edit(&r); err != nil || r == old {
			return err
		}
		change := r.usage().minus(old.usage())
		var check func(total, own int64) error
		if change.Bytes > 0 {
			check = t.config.fits(r.source, change.Bytes)
		}
		if err := t.ledger.change(r.source, change, check); err != nil {
			return err
		}
		if r.stage == absent {
			err = state.Delete(ctx, recordBucket, string(id[:]))
		} else {
			err = state.Put(ctx, recordBucket, string(id[:]), r.encode())
		}
		if err != nil {
			_ = t.ledger.change(r.source, Usage{}.minus(change), nil)
		}
		return err
	})
	return r, err
}

// scan calls visit for each record, and counts them anew. A record that cannot be decoded is reported and kept.
func (t *table) scan(ctx context.Context, visit func(fileframe.ID, record)) error {
	return t.ledger.recount(func(counted *tally) error {
		unreadable := 0
		for item, err := range t.config.State.Range(ctx, recordBucket, "") {
			if err != nil {
				return err
			}
			id, r, err := decodeItem(item)
			if err != nil {
				unreadable++
				continue
			}
			counted.add(r.source, r.usage())
			visit(id, r)
		}
		if unreadable > 0 {
			t.config.Log.Warn("the records of some files are damaged or of a later release; those files are kept, but cannot be read", "files", unreadable)
		}
		return nil
	})
}

func decodeItem(item inbox.Item) (id fileframe.ID, r record, err error) {
	if len(item.Key) != len(id) {
		return id, r, errRecord
	}
	r, err = decodeRecord(item.Value)
	return fileframe.ID([]byte(item.Key)), r, err
}

// readFolder returns the folder of this relay's segments. It has none before its first upload.
func readFolder(ctx context.Context, state inbox.State) (folder [8]byte, ok bool, err error) {
	value, ok, err := state.Get(ctx, folderBucket, folderKey)
	if ok && len(value) != len(folder) {
		return folder, false, errRecord
	}
	copy(folder[:], value)
	return folder, ok, err
}

// folder is like readFolder, but chooses one if necessary.
func (t *table) folder(ctx context.Context) ([8]byte, error) {
	state := t.config.State
	folder, ok, err := readFolder(ctx, state)
	if ok || err != nil {
		return folder, err
	}
	err = t.locks.Do(ctx, state, folderBucket, folderKey, func(ctx context.Context) (err error) {
		if folder, ok, err = readFolder(ctx, state); ok || err != nil {
			return err
		}
		binary.BigEndian.PutUint64(folder[:], rand.Uint64())
		return state.Put(ctx, folderBucket, folderKey, folder[:])
	})
	return folder, err
}
