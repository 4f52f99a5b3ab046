package disk

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sotto-relay/sotto/inbox"
)

// Open opens the store in dir, creating it if necessary. o may be nil. If the store is
// already open, in this process or another, Open fails immediately. Errors name the path
// and suggest a remedy. A damaged store is never treated as empty; see Options.Quarantine.
// An existing store opens even if the disk is full. The logs in a store of version 1
// are converted, which gives it version 2. The caller must close the DB.
//
// If the store was last open over a day ago, the clock may be wrong. Open logs that, and
// for an hour expired entries are only hidden, not erased.
func Open(dir string, o *Options) (*DB, error) {
	db := &DB{o: o.withDefaults(), stopped: make(chan struct{})}
	fsys := db.o.FS
	if err := makeDir(fsys, dir); err != nil {
		return nil, unwritable(dir, err)
	}
	if fsys == vfs.Default { // Resolve the path, so that one directory cannot be locked under two names.
		abs, err := filepath.Abs(dir)
		if err == nil {
			abs, err = filepath.EvalSymlinks(abs)
		}
		if err != nil {
			return nil, unwritable(dir, err)
		}
		dir = abs
	}
	l, err := acquire(fsys, dir)
	if err != nil {
		return nil, err
	}
	db.lock = l
	db.engine = newEngine(dir, &db.o, db.shut)
	db.committer = newCommitter(db.engine, &db.catalog, &db.clock)
	db.space = &spaceManager{engine: db.engine, catalog: &db.catalog, clock: &db.clock, o: &db.o}
	db.files = sync.OnceValue(func() *fileStore { return newFileStore(dir, &db.o) })
	if err := db.open(); err != nil {
		l.release()
		return nil, err
	}
	db.engine.fs.patient.Store(true)
	db.engine.running.Store(true)
	db.space.initial = db.catalog.used
	db.committer.start()
	if !db.o.Existing {
		db.migration.Do(db.migrate)
	}
	if err := db.engine.failed(); err != nil {
		_ = db.Close()
		return nil, unwritable(dir, err)
	}
	return db, nil
}

func (db *DB) open() error {
	m, err := db.marker()
	if err == nil {
		err = db.openAs(m)
	}
	var open *openError
	if !errors.As(err, &open) || !open.damaged || !db.o.Quarantine {
		return err
	}
	if m, err = db.setAside(open); err != nil {
		return err
	}
	return db.openAs(m)
}

// marker reads the marker, or makes the first one.
func (db *DB) marker() (marker, error) {
	fsys, path := db.o.FS, db.o.FS.PathJoin(db.engine.dir, markerName)
	m, err := readMarker(fsys, db.engine.dir)
	var open *openError
	switch {
	case err == nil, errors.As(err, &open):
		return m, err
	case !errors.Is(err, fs.ErrNotExist):
		return m, unreadable(path, err)
	}
	if _, err := fsys.Stat(fsys.PathJoin(db.engine.dir, dbName)); err == nil {
		return m, &openError{path: path, damaged: true, what: "is missing, although the directory contains messages"}
	}
	if db.o.Existing {
		return m, &openError{path: db.engine.dir, what: "is not a store", advice: "check that this is the right directory", err: err}
	}
	m = newMarker(stateNew)
	return m, m.write(fsys, db.engine.dir)
}

func unreadable(path string, err error) error {
	e := &openError{path: path, what: "cannot be read", advice: "give this user read permission", err: err}
	e.damaged = !environmental(err)
	if errors.Is(err, syscall.EIO) {
		e.advice = "the disk has failed: repair or replace it"
	}
	return e
}

// openAs opens the database that m describes, first completing its creation or rescue if m
// is not in the ready state.
func (db *DB) openAs(m marker) (err error) {
	fsys, path := db.o.FS, db.o.FS.PathJoin(db.engine.dir, dbName)
	ready := m.state == stateReady
	aside, rescue := strings.CutPrefix(m.state, stateRescue)
	if rescue {
		if db.rescued == nil {
			db.rescued = &Rescue{Why: errors.New("an earlier quarantine was interrupted")}
		}
		if !db.exists(aside) && db.exists(dbName) {
			if err := db.move(dbName, aside); err != nil {
				return err
			}
		}
	}
	if !ready {
		if err := fsys.RemoveAll(path); err != nil {
			return unwritable(path, err)
		}
	}
	if ready {
		switch info, err := fsys.Stat(path); {
		case errors.Is(err, fs.ErrNotExist):
			return &openError{path: path, what: "is missing", damaged: true}
		case err != nil:
			return unreadable(path, err)
		case !info.IsDir():
			return &openError{path: path, what: "is not a directory", damaged: true}
		}
	}
	db.engine.failure.Store(nil)
	db.engine.readOnly.Store(false)
	if ready {
		err = db.engine.openExisting(path)
	} else {
		err = db.engine.openPebble(path, false, false)
	}
	if err != nil {
		return err
	}
	defer func() {
		if f := db.engine.failed(); f != nil {
			err = unwritable(path, f)
		}
		if err != nil {
			db.engine.fs.patient.Store(false)
			_ = db.engine.pebble.Close()
		}
	}()
	if !ready {
		err = db.begin(m)
	}
	if err == nil && rescue {
		err = db.rescue(aside)
	}
	if err != nil {
		return unwritable(path, err)
	}
	if err := db.load(m, path, rescue); err != nil {
		return err
	}
	db.engine.fs.letGo()
	if rescue && len(db.catalog.logs.byID) == 0 {
		m.version = versionFirst
	}
	db.version.Store(int32(m.version))
	if ready {
		return nil
	}
	if rescue {
		db.committer.settle() // above all the sum
	}
	if err := db.engine.failed(); err != nil {
		return err // the marker must not declare an incomplete database ready
	}
	m.state = stateReady
	if err := m.write(fsys, db.engine.dir); err != nil {
		return err
	}
	if rescue {
		db.logRescue()
	}
	return nil
}

// load rebuilds the in-memory index, and checks that the database belongs to the marker
// and that nothing is missing from it.
func (db *DB) load(m marker, path string, rescued bool) error {
	damaged := func(err error) error {
		file := path
		if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
			file = info.Path
		}
		return &openError{path: file, what: "is damaged", damaged: true, err: err}
	}
	var id []byte
	var recorded time.Time
	ceiling := &db.committer.ceiling // a rescued store without a record keeps that of the damaged one
	var last sum
	for _, err := range []error{
		db.meta("id", func(r *reader) { id = r.Next(16) }),
		db.meta("time", func(r *reader) { recorded = r.stamp().time() }),
		db.meta("seq", func(r *reader) { *ceiling = r.Uint64() }),
		db.meta("sum", last.parse),
		db.meta(extensionName, db.engine.parseExtension),
	} {
		if isDamage(err) {
			return damaged(err)
		} else if err != nil {
			return unreadable(path, err)
		}
	}
	if hex.EncodeToString(id) != m.id {
		return &openError{path: path, what: "belongs to another store than " + markerName + " says", damaged: true}
	}
	db.id = id
	db.clock.start(recorded, db.o.Logger.With("dir", db.engine.dir))
	bad := func(_ []byte, err error) error { return damaged(err) }
	var values int
	err := db.loadIndex(visitor{bad: bad}, *ceiling)
	if err == nil {
		err = db.loadLogs(visitor{bad: bad})
	}
	*ceiling = db.catalog.index.Last()
	if err == nil {
		err = db.engine.scan([]byte{stateSpace}, visitor{bad: bad, use: func([]byte, []byte) error { values++; return nil }})
	}
	if err == nil && db.o.Quarantine && !rescued {
		err = db.scanRest(bad)
	}
	var open *openError
	switch {
	case errors.As(err, &open):
		return err
	case err != nil:
		return unreadable(path, err)
	}
	db.committer.restore(id, last.group, values)
	if rescued {
		return nil
	}
	n, size := db.catalog.sum()
	if !last.holds(n, size, values) {
		return &openError{path: path, damaged: true, what: fmt.Sprintf("is damaged: found %d of %d messages and %d of %d values",
			n, last.messages, values, last.values)}
	}
	if lost := db.lostGroup(path, last); lost > 0 {
		return &openError{path: path, damaged: true, what: fmt.Sprintf("is damaged: its log ends too early, with change %d of %d", last.group, lost)}
	}
	return nil
}

// meta parses a value if it is there.
func (db *DB) meta(name string, parse func(*reader)) error {
	err := db.engine.get(metaKey(name), func(body []byte) error {
		r := newReader(bytes.Clone(body))
		if parse(&r); r.Failed {
			return errDamaged
		}
		return nil
	})
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	return err
}

// loadIndex reads all entries. New ones will be numbered above ceiling.
func (db *DB) loadIndex(v visitor, ceiling uint64) error {
	db.catalog.reset()
	v.use = func(key, body []byte) error {
		h, _, err := parseEntry(body)
		if err != nil || len(key) != seqKeySize {
			return errDamaged
		}
		e := inbox.Entry{To: h.to, From: h.from, ID: h.id, Seq: binary.BigEndian.Uint64(key[1:])}
		rec := db.catalog.index.Restore(&e, h.size, db.clock.expiry(h.expires.time()), h.kind&counted != 0, h.kept())
		db.catalog.used += costOf(rec)
		return nil
	}
	err := db.engine.scan([]byte{entrySpace}, v)
	db.catalog.index.Skip(ceiling)
	return err
}

// loadLogs reads the heads of all logs.
func (db *DB) loadLogs(v visitor) error {
	v.use = func(key, body []byte) error {
		id, h, err := parseLogHead(key, body)
		if err == nil {
			db.catalog.setHead(&logInfo{id: id}, db.engine.extension.Load().head(h))
			db.catalog.index.Skip(h.last)
		}
		return err
	}
	return db.engine.scan([]byte{headSpace}, v)
}

// scanRest reads what load otherwise leaves on the disk, in order to find damage.
func (db *DB) scanRest(bad func([]byte, error) error) error {
	entries := 0
	for _, space := range []byte{dataSpace, idSpace, earlySpace, logSpace} {
		err := db.engine.scan([]byte{space}, visitor{bad: bad, use: func(key, body []byte) (err error) {
			if space == logSpace {
				entries++
				_, err = parseLogEntry(key, body)
			}
			return err
		}})
		if err != nil {
			return err
		}
	}
	if want := db.catalog.logs.messages; entries != want {
		return bad(nil, fmt.Errorf("found %d of %d entries of logs", entries, want))
	}
	return nil
}

// begin writes the marker's id to a new database, and the time, so that even the first restart can check the clock.
func (db *DB) begin(m marker) error {
	id, err := hex.DecodeString(m.id)
	if err != nil {
		return err
	}
	key := metaKey("time")
	if err := db.engine.pebble.Set(key, timeValue(time.Now(), key), pebble.NoSync); err != nil {
		return err
	}
	key = metaKey("id")
	return db.engine.pebble.Set(key, seal(id, key), pebble.Sync)
}
