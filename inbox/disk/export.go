package disk

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/sotto-relay/sotto/inbox"
)

// Export reads the whole store without changing it, for a move to another one. It calls entry for
// each entry, including expired and leased ones, and then item for each item of the state. The logs
// come first, one by one, and then the other entries, both in the order of the puts. counted tells
// whether the entry was put with an inbox.Quota.SenderTotal.
//
// Export stops at the first error, which includes any damage. The store must not be in use meanwhile.
func (db *DB) Export(ctx context.Context, entry func(e *inbox.Entry, counted bool) error, item func(bucket string, it inbox.Item) error) error {
	if err := db.engine.check(ctx); err != nil {
		return err
	}
	bad := func(_ []byte, err error) error {
		return fmt.Errorf("the store cannot be read completely: %s; restore a backup, or open it once with --quarantine", blame(err))
	}
	if err := db.exportLogs(ctx, entry, bad); err != nil {
		return err
	}
	err := db.engine.scan([]byte{entrySpace}, visitor{bad: bad, use: func(key, body []byte) error {
		e, isCounted, err := db.exportEntry(key, body)
		if err != nil {
			return err
		}
		if err := entry(e, isCounted); err != nil {
			return err
		}
		return ctx.Err()
	}})
	if err != nil {
		return err
	}
	return db.engine.scan([]byte{stateSpace}, visitor{bad: bad, use: func(key, body []byte) error {
		if len(key) < 3 {
			return errDamaged
		}
		n, names := int(binary.BigEndian.Uint16(key[1:])), key[3:]
		if n > len(names) {
			return errDamaged
		}
		if err := item(string(names[:n]), inbox.Item{Key: string(names[n:]), Value: append([]byte{}, body...)}); err != nil {
			return err
		}
		return ctx.Err()
	}})
}

func (db *DB) exportLogs(ctx context.Context, entry func(*inbox.Entry, bool) error, bad func([]byte, error) error) error {
	db.catalog.mu.Lock()
	missing := db.catalog.logs.messages
	db.catalog.mu.Unlock()
	err := db.engine.scan([]byte{logSpace}, visitor{bad: bad, use: func(key, body []byte) error {
		e, err := db.engine.readLogEntry(key, bytes.Clone(body))
		if err == nil && e.kind&external != 0 {
			e.data, err = readParts(db.engine.get, e.seq, e.size)
		}
		if err != nil {
			return err
		}
		missing--
		return cmp.Or(entry(e.entry(e.data), e.kind&counted != 0), ctx.Err())
	}})
	if err == nil && missing != 0 {
		return bad(nil, errDamaged)
	}
	return err
}

func (db *DB) exportEntry(key, body []byte) (e *inbox.Entry, isCounted bool, err error) {
	h, data, err := parseEntry(body)
	if err != nil || len(key) != seqKeySize {
		return nil, false, errDamaged
	}
	db.catalog.mu.Lock()
	rec := db.catalog.index.Find(h.to, binary.BigEndian.Uint64(key[1:]))
	db.catalog.mu.Unlock()
	if rec == nil {
		return nil, false, errDamaged
	}
	if h.kind&external == 0 {
		data = append([]byte{}, data...)
	} else if data, err = (store{db}).data(rec); err != nil {
		return nil, false, err
	}
	return entry(rec, data), h.kind&counted != 0, nil
}
