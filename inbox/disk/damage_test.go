package disk

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

var full = flag.Bool("full", false, "full sizes: more damages, a million entries")

// A sample is a store to damage: in tables and, as if its process had been
// killed, in the log.
type sample struct {
	fs    *vfs.MemFS
	files []string
	there []string // names of the messages, oldest first
}

const inLog = 250 // the first message that is in the log

func newSample(t *testing.T) (s sample) {
	s.fs = vfs.NewMem()
	mem := vfs.NewMem()
	db := reopen(t, &Options{FS: mem, tune: func(o *pebble.Options) { quiet(o); o.DisableAutomaticCompactions = true }})
	put := func(from, to int) {
		for n := from; n < to; n++ {
			name := messageName("bob", "alice", n)
			done := make(chan inbox.Result, 1)
			e := message(name)
			db.Inbox().Put(ctx, e, inbox.Quota{}, func(r inbox.Result) { done <- r })
			res := <-done
			require.NoError(t, res.Err)
			if n%7 == 0 { // some are gone
				_, err := db.Inbox().Delete(ctx, e.To, res.Seq)
				require.NoError(t, err)
				continue
			}
			s.there = append(s.there, name)
		}
	}
	put(1, 150)
	require.NoError(t, db.State().Put(ctx, "history", "k", []byte("1")))
	require.NoError(t, db.engine.pebble.Flush())
	put(150, inLog)
	require.NoError(t, db.engine.pebble.Flush())
	put(inLog, 400)
	time.Sleep(2 * time.Second) // for the watermark
	_, err := vfs.Clone(mem, s.fs, "data", "data")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	for _, dir := range []string{"data", "data/db"} {
		names, err := s.fs.List(dir)
		require.NoError(t, err)
		for _, n := range names {
			if n != dbName {
				s.files = append(s.files, path.Join(dir, n))
			}
		}
	}
	slices.Sort(s.files)
	return s
}

func read(t *testing.T, fs vfs.FS, name string) []byte {
	f, err := fs.Open(name)
	require.NoError(t, err)
	defer f.Close()
	b, err := io.ReadAll(f)
	require.NoError(t, err)
	return b
}

// spoil returns a copy of the sample with one file changed.
func (s *sample) spoil(t *testing.T, name string, change func([]byte) []byte) vfs.FS {
	mem := vfs.NewMem()
	_, err := vfs.Clone(s.fs, mem, "data", "data")
	require.NoError(t, err)
	b := change(read(t, s.fs, name))
	require.NoError(t, mem.Remove(name))
	if b != nil {
		f, err := mem.Create(name, vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = f.Write(b)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	return mem
}

var damages = []struct {
	name   string
	change func(b []byte) []byte
}{
	{"empty", func([]byte) []byte { return []byte{} }},
	{"missing", func([]byte) []byte { return nil }},
	{"cut in half", func(b []byte) []byte { return b[:len(b)/2] }},
	{"without its last byte", func(b []byte) []byte { return b[:max(0, len(b)-1)] }},
	{"bit flipped at the beginning", flip(0)},
	{"bit flipped at a tenth", flip(0.1)},
	{"bit flipped in the middle", flip(0.5)},
	{"bit flipped near the end", flip(0.9)},
	{"bit flipped at the end", flip(1)},
	{"page zeroed", func(b []byte) []byte {
		clear(b[len(b)/3 : min(len(b), len(b)/3+4096)])
		return b
	}},
	{"all zeros", func(b []byte) []byte { clear(b); return b }},
	{"garbage", func(b []byte) []byte {
		rnd := rand.New(rand.NewPCG(uint64(len(b)), 1))
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		return b
	}},
	{"garbage behind", func(b []byte) []byte { return append(b, "some more that does not belong here"...) }},
	{"another file", func([]byte) []byte { return []byte("#!/bin/sh\necho this is something else\n") }},
}

func flip(where float64) func([]byte) []byte {
	return func(b []byte) []byte {
		if len(b) > 0 {
			b[int(where*float64(len(b)-1))] ^= 0x10
		}
		return b
	}
}

// missing returns which of the sample's messages a store does not have any more,
// oldest first; the others are as they were and in order. Where the log was
// damaged, what it deleted may be back.
func (s *sample) missing(t *testing.T, db *DB, what string) (missing []string) {
	boxes, _, err := contents(db, []string{"bob"})
	require.NoError(t, err, what)
	rest := s.there
	for _, name := range boxes["bob"] {
		if _, _, n := split(name); n%7 == 0 && n >= inLog && strings.Contains(what, ".log ") {
			continue
		}
		at := slices.Index(rest, name)
		require.GreaterOrEqual(t, at, 0, "%s: %s is there, which was deleted, or is out of order", what, name)
		missing = append(missing, rest[:at]...)
		rest = rest[at+1:]
	}
	return append(missing, rest...)
}

// standAlone says whether the data of all these messages is apart from them.
func standAlone(names []string) bool {
	for _, name := range names {
		if len(message(name).Data) <= inlineMax {
			return false
		}
	}
	return true
}

// damaged opens a damaged store, both ways, and returns how many messages it
// cost.
func (s *sample) damaged(t *testing.T, spoiled func() vfs.FS, file, how string) (lost int) {
	what := file + " " + how
	db, err := Open("data", &Options{FS: spoiled(), tune: quiet})
	if err != nil {
		var open *openError
		require.True(t, errors.As(err, &open), "%s: %v", what, err)
		assert.True(t, open.damaged, "%s: %v", what, err)
		assert.ErrorContains(t, err, "data/", what)
	} else {
		// Either it did not matter, or it is data that is only read on demand.
		missing := s.missing(t, db, what)
		if len(missing) > 0 {
			assert.True(t, standAlone(missing), "%s: opened as if nothing were missing: %v", what, missing)
			assert.Positive(t, db.Damaged(), what)
			check, err := db.Check(ctx)
			require.NoError(t, err, what)
			assert.NotEmpty(t, check.Damaged, what)
			assert.Equal(t, len(s.there)-len(missing), check.Messages, what)
		}
		assert.NoError(t, db.Close(), what)
	}

	db, err2 := Open("data", &Options{FS: spoiled(), tune: quiet, Quarantine: true})
	require.NoError(t, err2, what)
	defer db.Close()
	if err != nil {
		assert.NotNil(t, db.Rescued(), what)
	}
	missing := s.missing(t, db, what)
	if r := db.Rescued(); r != nil {
		assert.GreaterOrEqual(t, r.Messages, len(s.there)-len(missing), what)
		assert.NotEmpty(t, r.Moved, what)
		if len(missing) > 0 && how != "missing" && !strings.HasPrefix(how, "replaced") { // then nobody knows what it held
			assert.True(t, len(r.Lost) > 0 || strings.Contains(r.Why.Error(), "log ends too early"), what)
		}
	}
	check, err := db.Check(ctx)
	require.NoError(t, err)
	assert.Empty(t, check.Damaged, what)
	assert.GreaterOrEqual(t, check.Messages, len(s.there)-len(missing), what)
	assert.NoError(t, putTo(db, alice, "new", inbox.Quota{}).Err, what)
	require.NoError(t, db.Close(), what)
	return len(missing)
}

// TestQuarantineOfSoundStore: a store without damage is left in place.
func TestQuarantineOfSoundStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := reopen(t, &Options{FS: newSample(t).fs, tune: quiet, Quarantine: true})
		defer db.Close()
		assert.Nil(t, db.Rescued())
	})
}

// TestDamage damages each file in each way. It is refused with a sentence, or
// does not matter; with Quarantine what can be read is there.
func TestDamage(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSample(t)
		next, step := sampleCases(t, 25)
		i := 0
		run := func(file, how string, spoiled func() vfs.FS) {
			if i++; i-1 != next {
				return
			}
			next += step
			lost := s.damaged(t, spoiled, file, how)
			if lost > 0 && testing.Verbose() {
				t.Logf("%s %s: %d of %d messages lost", file, how, lost, len(s.there))
			}
			if strings.HasPrefix(how, "bit flipped") && !strings.HasSuffix(how, "beginning") && !strings.HasSuffix(how, "end") {
				assert.Less(t, lost, len(s.there)/2, "%s %s: takes its neighbours along", file, how)
			}
		}
		for _, file := range s.files {
			for _, d := range damages {
				run(file, d.name, func() vfs.FS {
					return s.spoil(t, file, func(b []byte) []byte { return d.change(slices.Clone(b)) })
				})
			}
			for _, other := range s.files { // one in place of another
				if other != file && path.Ext(other) == path.Ext(file) && path.Dir(other) == path.Dir(file) {
					run(file, "replaced by "+other, func() vfs.FS {
						return s.spoil(t, file, func([]byte) []byte { return read(t, s.fs, other) })
					})
				}
			}
			run(file, "a directory", func() vfs.FS {
				mem := s.spoil(t, file, func([]byte) []byte { return nil })
				require.NoError(t, mem.MkdirAll(file, 0o700))
				return mem
			})
		}
	})
}

// TestDamageRandom damages a file in a random way, over and over.
func TestDamageRandom(t *testing.T) {
	n := 40
	switch {
	case *full:
		n = 2000
	case testenv.Quick():
		n = 3
	}
	seed := testenv.FreshSeed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	synctest.Test(t, func(t *testing.T) {
		s := newSample(t)
		for range n {
			file := s.files[rnd.IntN(len(s.files))]
			seed := rnd.Uint64()
			spoiled := func() vfs.FS {
				return s.spoil(t, file, func(b []byte) []byte {
					rnd := rand.New(rand.NewPCG(seed, 0))
					b = slices.Clone(b)
					for range 1 + rnd.IntN(8) {
						if len(b) == 0 {
							break
						}
						at := rnd.IntN(len(b))
						switch rnd.IntN(3) {
						case 0:
							b[at] ^= 1 << rnd.IntN(8)
						case 1:
							clear(b[at:min(len(b), at+rnd.IntN(600))])
						case 2:
							b = slices.Delete(b, at, min(len(b), at+rnd.IntN(20)))
						}
					}
					return b
				})
			}
			s.damaged(t, spoiled, file, fmt.Sprintf("at random with %d", seed))
		}
	})
}

// TestQuarantineCut cuts the power before every change that a quarantine makes. The next
// Open completes it.
func TestQuarantineCut(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		mem := newCrashable()
		db := reopen(t, &Options{FS: mem, tune: quiet})
		require.NoError(t, putTo(db, bob, "x", inbox.Quota{}).Err)
		require.NoError(t, db.Close())
		require.NoError(t, writeFile(mem, "data", markerName, []byte("damaged")))
		cuts := make(chan vfs.FS, 1000)
		fsys := errorfs.Wrap(mem, changes(func(int64, errorfs.Op) error {
			cuts <- mem.CrashClone(vfs.CrashCloneCfg{})
			return nil
		}))
		require.NoError(t, reopen(t, &Options{FS: fsys, tune: quiet, Quarantine: true}).Close())
		close(cuts)
		for cut := range cuts {
			db := reopen(t, &Options{FS: cut, tune: quiet, Quarantine: true})
			assert.Equal(t, []string{"x"}, held(t, db, bob))
			require.NoError(t, db.Close())
		}
	})
}

// TestDamageBlocksCompaction: when a damaged table has blocked compactions for so long
// that writes must stop, the store fails instead of hanging. Quarantine repairs it.
func TestDamageBlocksCompaction(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		db := reopen(t, &Options{FS: mem, CacheBytes: 1, tune: func(o *pebble.Options) { quiet(o); o.MemTableSize = 64 << 10 }})
		data := strings.Repeat("x", 3000)
		for range 9 {
			require.NoError(t, putTo(db, alice, data, inbox.Quota{}).Err)
		}
		require.NoError(t, db.engine.pebble.Flush())
		synctest.Wait()
		spoilTable(t, mem)
		stored := 0
		for ; putTo(db, bob, data, inbox.Quota{}).Err == nil; stored++ {
			require.Less(t, stored, 2000)
		}
		assert.Regexp(t, `\.sst is damaged.*quarantine`, db.Close())

		db = reopen(t, &Options{FS: mem, tune: quiet, Quarantine: true})
		defer db.Close()
		assert.Equal(t, stored, len(held(t, db, bob)))
		assert.NoError(t, putTo(db, bob, data, inbox.Quota{}).Err)
	})
}

// Pebble retries a compaction that meets damage at once, and for ever. Unless the store paces
// that, it takes a core and floods the log, and the clock of this test stands still.
func TestDamagedCompactionIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		db := reopen(t, &Options{FS: mem, CacheBytes: 1, tune: quiet})
		defer db.Close()
		for i := range 6 {
			require.NoError(t, db.State().Put(ctx, "bucket", "key", make([]byte, 4000)))
			require.NoError(t, db.engine.pebble.Flush())
			if i == 0 {
				spoilTable(t, mem)
			}
		}
		time.Sleep(10 * damagePause)
		assert.InDelta(t, 10, db.Damaged(), 5)
		assert.NoError(t, putTo(db, bob, "x", inbox.Quota{}).Err)
	})
}

// A table whose write has failed looks damaged to Pebble, which believes that it has written it.
func TestCompactionIsPacedAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tooMany = 100
		var isBroken atomic.Bool
		var opens atomic.Int64
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			switch {
			case !isBroken.Load() || !isTable(op.Path):
			case op.Kind == errorfs.OpFileWrite:
				return syscall.EIO
			case op.Kind == errorfs.OpOpen && opens.Add(1) > tooMany:
				time.Sleep(damagePause) // or the clock would stand still
			}
			return nil
		}))
		db := reopen(t, &Options{FS: fs, tune: quiet})
		require.NoError(t, db.engine.enter()) // a slow reader, which keeps Pebble open
		for i := range 2 {
			require.NoError(t, db.State().Put(ctx, "bucket", "key", make([]byte, 4000)))
			synctest.Wait()
			isBroken.Store(i == 1)
			require.NoError(t, db.engine.pebble.Flush())
		}
		time.Sleep(10 * damagePause)
		assert.Greater(t, opens.Load(), int64(5), "the compaction is repeated")
		assert.Less(t, opens.Load(), int64(tooMany))
		db.engine.leave(new(error))
		assert.ErrorIs(t, db.Close(), syscall.EIO)
	})
}
