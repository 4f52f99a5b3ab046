package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// A Rescue describes what [Open] did with a damaged store under Options.Quarantine.
type Rescue struct {
	Why      error    // the damage that was found
	Moved    []string // new paths of the old files, which are never deleted automatically
	Messages int      // number of messages recovered
	Values   int      // number of state values recovered
	Lost     []string // descriptions of the unreadable parts
}

// Rescued returns the result of the quarantine, or nil if Open did not perform one.
func (db *DB) Rescued() *Rescue { return db.rescued }

// setAside renames the marker and writes a new one in the rescue state, so that the next
// Open resumes the rescue if this one is interrupted.
func (db *DB) setAside(why *openError) (marker, error) {
	fsys := db.o.FS
	suffix := ".bad-" + time.Now().UTC().Format("20060102T150405Z")
	for n, again := 1, suffix; db.exists(dbName+suffix) || db.exists(markerName+suffix); n++ {
		suffix = fmt.Sprintf("%s-%d", again, n)
	}
	db.rescued = &Rescue{Why: why}
	if db.exists(markerName) {
		if err := db.move(markerName, markerName+suffix); err != nil {
			return marker{}, err
		}
	}
	m := newMarker(stateRescue + dbName + suffix)
	// Assume that there are logs until it is known that there are none. An earlier program would leave them behind.
	m.version = versionLogs
	return m, m.write(fsys, db.engine.dir)
}

func (db *DB) exists(name string) bool {
	_, err := db.o.FS.Stat(db.o.FS.PathJoin(db.engine.dir, name))
	return !errors.Is(err, fs.ErrNotExist)
}

func (db *DB) move(name, aside string) error {
	from, to := db.o.FS.PathJoin(db.engine.dir, name), db.o.FS.PathJoin(db.engine.dir, aside)
	err := db.o.FS.Rename(from, to)
	if err == nil {
		err = syncDir(db.o.FS, db.engine.dir)
	}
	if err != nil {
		return unwritable(from, err)
	}
	db.rescued.Moved = append(db.rescued.Moved, to)
	return nil
}

// rescue brings over what can be read of a directory of Pebble's that may be
// damaged in any way. It does not open it, but reads its tables and logs as they
// are: of each key the youngest version that is found counts. Where what deleted
// an entry is lost, the entry is back.
func (db *DB) rescue(name string) error {
	r := db.rescued
	dir := db.o.FS.PathJoin(db.engine.dir, name)
	w := wreck{fs: db.o.FS, dir: dir, lost: func(what string, err error) {
		r.Lost = append(r.Lost, fmt.Sprintf("%s: %v", what, err))
	}}
	if err := w.list(func(n string) bool { return isTable(n) || isLog(n) }); err != nil {
		w.lost(dir, err)
		return nil
	}
	out := &rescueWriter{db: db, group: group{batch: db.engine.pebble.NewBatch()}}
	db.catalog.reset()
	for _, step := range []func() error{func() error { return out.copy(&w) }, out.checkEntries, out.rebuildLogs, out.removeOrphans} {
		if err := step(); err != nil {
			return err
		}
		if err := out.flush(); err != nil {
			return err
		}
	}
	return nil
}

// A rescueWriter fills a new store from a wreck. Its memory does not grow with the small entries of logs.
type rescueWriter struct {
	db       *DB
	group    group
	external []uint64 // the Seq of each recovered entry with external data
}

func (out *rescueWriter) flush() error {
	out.db.catalog.logs.recordHeads(&out.group)
	err := out.db.engine.pebble.Apply(out.group.batch, pebble.NoSync)
	out.db.catalog.logsWritten()
	out.group.batch = out.db.engine.pebble.NewBatch()
	return err
}

func (out *rescueWriter) flushIfFull() error {
	if out.group.batch.Len() < groupBytes {
		return nil
	}
	return out.flush()
}

// copy copies the youngest revision of each key. The keys of logSpace and dataSpace are too many to remember.
// But each of them is set only once, except that an entry without flags may be replaced by one with flags. So it
// is enough to apply first those without, then those with flags, and then all deletions.
func (out *rescueWriter) copy(w *wreck) error {
	r := out.db.rescued
	set := func(rev revision, key, value []byte) error {
		if _, err := unseal(value, key); err != nil {
			r.Lost = append(r.Lost, fmt.Sprintf("a value in %s: %v", w.files[rev.file], err))
			return nil
		}
		if key[0] == stateSpace {
			r.Values++
		}
		_ = out.group.batch.Set(key, value, nil)
		return out.flushIfFull()
	}
	setOnce := func(key []byte) bool { return key[0] == logSpace || key[0] == dataSpace }
	hasFlags := func(key, value []byte) bool {
		return key[0] == logSpace && len(value) > flagsOffset && value[flagsOffset] != 0
	}
	youngest, anyFlags := make(map[string]revision), false
	err := w.read(func(rev revision, key, value []byte) error {
		switch old, ok := youngest[string(key)]; {
		case isDerived(key):
		case hasFlags(key, value) && !rev.deletes:
			anyFlags = true
		case setOnce(key) && !rev.deletes:
			return set(rev, key, value)
		case !setOnce(key) && (!ok || old.before(rev)):
			youngest[string(key)] = rev
		}
		return nil
	})
	if err != nil {
		return err
	}
	w.lost = func(string, error) {} // they were told already
	if anyFlags {
		err = w.read(func(rev revision, key, value []byte) error {
			if isDerived(key) || rev.deletes || !hasFlags(key, value) {
				return nil
			}
			if len(key) == logKeySize {
				out.group.markReplaced(key, external) // the former value may have been copied
			}
			return set(rev, key, value)
		})
		if err != nil {
			return err
		}
	}
	return w.read(func(rev revision, key, value []byte) error {
		switch {
		case isDerived(key):
		case setOnce(key) && rev.deletes:
			_ = out.group.batch.Delete(key, nil)
			return out.flushIfFull()
		case !setOnce(key) && !rev.deletes && youngest[string(key)] == rev:
			return set(rev, key, value)
		}
		return nil
	})
}

// isDerived reports whether a rescued store makes its own value for a key, instead of copying it.
func isDerived(key []byte) bool {
	return len(key) == 0 || key[0] == headSpace || key[0] == idSpace || key[0] == earlySpace ||
		string(key) == string(metaKey("id")) || string(key) == string(metaKey("sum")) ||
		string(key) == string(metaKey(extensionName)) // the heads are made without it, so the relay has to extend the logs again
}

// scan visits a key space of the new store.
func (out *rescueWriter) scan(space byte, use func(key, body []byte) error) error {
	return out.db.engine.scan([]byte{space}, visitor{
		bad: func(_ []byte, err error) error { return err }, // it was written just now
		use: func(key, body []byte) error {
			if err := use(key, body); err != nil {
				return err
			}
			return out.flushIfFull()
		},
	})
}

// accept counts an entry as recovered or, if it lacks some of its data, as lost.
func (out *rescueWriter) accept(seq uint64, h *header) (ok bool, err error) {
	r := out.db.rescued
	if h.kind&external != 0 {
		if _, err := readParts(out.db.engine.get, seq, h.size); isDamage(err) {
			r.Lost = append(r.Lost, fmt.Sprintf("message %d, whose data is incomplete", seq))
			return false, nil
		} else if err != nil {
			return false, err
		}
		out.external = append(out.external, seq)
	}
	r.Messages++
	return true, nil
}

// checkEntries removes the incomplete entries of inboxes. It moves those of logs to logSpace, where the
// migration may have put them already, and where they may have been replaced since.
func (out *rescueWriter) checkEntries() error {
	return out.scan(entrySpace, func(key, body []byte) error {
		h, _, err := parseEntry(body)
		if err != nil || len(key) != seqKeySize {
			return out.group.batch.Delete(key, nil)
		}
		seq := binary.BigEndian.Uint64(key[1:])
		if id, isLog := logOf(h.to); isLog {
			moved := id.entryKey(seq)
			if out.db.engine.lookup(moved, func([]byte) error { return nil }) != nil {
				_ = out.group.batch.Set(moved, seal(new(logEntry).appendTrailer(slices.Clip(body)), moved), nil)
			}
		} else if ok, err := out.accept(seq, &h); ok || err != nil {
			return err
		}
		return out.group.batch.Delete(key, nil)
	})
}

// rebuildLogs adds the complete entries to their logs again, which derives all other keys.
func (out *rescueWriter) rebuildLogs() error {
	c := &out.db.catalog
	return out.scan(logSpace, func(key, body []byte) error {
		e, err := parseLogEntry(key, body)
		if err != nil {
			return out.group.batch.Delete(key, nil)
		}
		if ok, err := out.accept(e.seq, &e.header); !ok {
			_ = out.group.batch.Delete(key, nil)
			return err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.editLog(out.db.engine, &out.group, logID(key[1:])).add(e, newDraft(slices.Clip(body[:len(body)-logTrailerSize])))
		return nil
	})
}

// removeOrphans removes the data that belongs to no entry.
func (out *rescueWriter) removeOrphans() error {
	slices.Sort(out.external)
	return out.scan(dataSpace, func(key, _ []byte) error {
		if _, found := slices.BinarySearch(out.external, (&fields.Reader{Rest: key[1:]}).Uint64()); found {
			return nil
		}
		return out.group.batch.Delete(key, nil)
	})
}

// logRescue tells operators of it.
func (db *DB) logRescue() {
	r := db.rescued
	db.engine.log.Warn("inbox store: the damaged store was moved aside, and its readable data was recovered",
		"dir", db.engine.dir, "why", line(r.Why), "moved", strings.Join(r.Moved, " "), "messages", r.Messages, "values", r.Values, "lost", len(r.Lost))
	for _, l := range r.Lost {
		db.engine.log.Warn("inbox store: lost", "dir", db.engine.dir, "what", l)
	}
}
