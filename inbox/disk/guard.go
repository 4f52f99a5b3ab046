package disk

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A guard stands between Pebble and the file system, because Pebble ends the
// process when a write to its log or its manifest fails, in goroutines of its own
// where nobody can recover.
//
// It goes dark at the first write or fsync that fails: from then on nothing
// reaches the disk, as if the power had been cut at that moment, while Pebble is
// told that all is well and can be closed in peace. The caller of fail sees to it
// that nothing is acknowledged any more.
//
// Where there is no room (or no file descriptor left) it waits for some instead,
// and tries again from the byte where it got to. Tables are an exception: Pebble
// takes back a flush or a compaction that fails, which makes room, and begins it
// anew.
type guard struct {
	vfs.FS
	fail    func(error) // is told of failures; must not block
	dark    atomic.Bool
	patient atomic.Bool                  // waits for room, else fails at once
	backup  atomic.Pointer[backupTarget] // is not guarded; nil unless a backup is running

	mu       sync.Mutex
	keep     bool      // defer removals until letGo
	kept     []string  // files whose removal was deferred
	unlisted []string  // tables created before letGo that no manifest can name yet
	waiting  int       // calls that wait for room
	refused  time.Time // when a table last found no room
}

const roomPause = 100 * time.Millisecond

// scarce says whether an error may pass by itself.
func scarce(err error) bool {
	return slices.ContainsFunc(scarcityErrors, func(e error) bool { return errors.Is(err, e) })
}

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

// try calls f, which changes the file of a name, until that has an outcome that
// Pebble may see. When the guard is dark it calls nothing.
func (g *guard) try(name string, f func() error) error {
	if g.backup.Load().contains(name) {
		return f()
	}
	waits := false
	defer func() {
		if waits {
			g.addWaiting(-1)
		}
	}()
	for !g.dark.Load() {
		err := f()
		switch {
		case err == nil, errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrExist):
			return err
		case !scarce(err) || !g.patient.Load():
			g.fails(err)
		case isTable(name):
			g.mu.Lock()
			g.refused = time.Now()
			g.mu.Unlock()
			g.pause() // Pebble makes none
			return err
		default:
			if !waits {
				waits = true
				g.addWaiting(1)
			}
			g.pause()
		}
	}
	return nil
}

// reset prepares the guard for a Pebble that is about to be opened. No other may be using it.
func (g *guard) reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.keep, g.kept, g.unlisted = true, nil, nil
	g.patient.Store(false)
	g.dark.Store(false)
}

func (g *guard) fails(err error) {
	g.fail(err) // first: whoever is told that all is well must find the failure
	g.goDark()
}

func (g *guard) goDark() { g.dark.Store(true) }

// pause lets time pass, in which there may come to be room.
func (g *guard) pause() { time.Sleep(roomPause) }

func (g *guard) addWaiting(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waiting += n
}

// waits says whether something waits for room.
func (g *guard) waits() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting > 0
}

// lacksRoom is like waits, but also counts tables that Pebble keeps trying to write.
func (g *guard) lacksRoom() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting > 0 || time.Since(g.refused) < stuckFor
}

// removeUnlisted frees the space of the tables that a failed start has left behind.
func (g *guard) removeUnlisted() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, name := range g.unlisted {
		_ = g.FS.Remove(name)
	}
}

// file wraps what open returns.
func (g *guard) file(name string, open func() (vfs.File, error)) (f vfs.File, err error) {
	if t := g.backup.Load(); t.contains(name) {
		if err := t.ctx.Err(); err != nil {
			return nil, err
		}
		return open()
	}
	err = g.try(name, func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	if f == nil { // dark
		f = vfs.NewMemFile(nil)
	}
	return &guardedFile{File: f, g: g, name: name}, nil
}

// Create, and all that follows, are those of vfs.FS.
func (g *guard) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := g.file(name, func() (vfs.File, error) {
		g.mu.Lock()
		if g.keep && isTable(name) {
			g.unlisted = append(g.unlisted, name)
		}
		g.mu.Unlock()
		return g.FS.Create(name, c)
	})
	if f, ok := f.(*guardedFile); ok {
		f.nameless = true
	}
	return f, err
}

// Open delays its errors once the guard is dark. Files created since then do not exist,
// and Pebble retries a failed compaction without a pause.
func (g *guard) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := g.FS.Open(name, opts...)
	if err != nil && g.dark.Load() {
		time.Sleep(roomPause)
	}
	return f, err
}

func (g *guard) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return g.file(name, func() (vfs.File, error) { return g.FS.OpenReadWrite(name, c, opts...) })
}

func (g *guard) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return g.file(name, func() (vfs.File, error) { return g.FS.ReuseForWrite(old, name, c) })
}

func (g *guard) OpenDir(name string) (vfs.File, error) {
	return g.file(name, func() (vfs.File, error) { return g.FS.OpenDir(name) })
}

func (g *guard) Link(old, name string) error {
	return g.try(name, func() error { return g.FS.Link(old, name) })
}

func (g *guard) Remove(name string) error {
	g.mu.Lock()
	if g.keep {
		g.kept = append(g.kept, name)
		g.mu.Unlock()
		return nil
	}
	g.mu.Unlock()
	return g.try(name, func() error { return g.FS.Remove(name) })
}

// letGo performs the deferred removals. They wait until the store has been validated,
// because with a damaged manifest Pebble would delete tables that are still needed.
func (g *guard) letGo() {
	g.mu.Lock()
	kept := g.kept
	g.keep, g.kept, g.unlisted = false, nil, nil
	g.mu.Unlock()
	for _, name := range kept {
		_ = g.Remove(name) // Pebble looks for what it left behind at each start
	}
}

func (g *guard) RemoveAll(name string) error {
	return g.try(name, func() error { return g.FS.RemoveAll(name) })
}

func (g *guard) Rename(old, name string) error {
	return g.try(name, func() error { return g.FS.Rename(old, name) })
}

func (g *guard) MkdirAll(name string, perm os.FileMode) error {
	return g.try(name, func() error { return g.FS.MkdirAll(name, perm) })
}

func (g *guard) Unwrap() vfs.FS { return g.FS }

type guardedFile struct {
	vfs.File
	g    *guard
	name string

	// Its name is not durable yet. Pebble goes by what most file systems do, and
	// no standard promises, that it is once the file was synced.
	nameless bool
}

func (f *guardedFile) Write(p []byte) (n int, err error) {
	err = f.g.try(f.name, func() error {
		if strings.HasPrefix(f.g.PathBase(f.name), "MANIFEST") {
			f.g.mu.Lock()
			f.g.unlisted = nil
			f.g.mu.Unlock()
		}
		m, err := f.File.Write(p[n:])
		n += m
		return err
	})
	if err != nil {
		return n, err
	}
	return len(p), nil
}

func (f *guardedFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.g.try(f.name, func() error {
		m, err := f.File.WriteAt(p[n:], off+int64(n))
		n += m
		return err
	})
	if err != nil {
		return n, err
	}
	return len(p), nil
}

// Preallocate only makes later writes faster.
func (f *guardedFile) Preallocate(off, length int64) error {
	if !f.g.dark.Load() {
		_ = f.File.Preallocate(off, length)
	}
	return nil
}

// sync is for the calls that may lose what was written before when they fail:
// there is no trying again.
func (f *guardedFile) sync(do func() error) error {
	if f.g.dark.Load() {
		return nil
	}
	err := do()
	if err == nil && f.nameless {
		f.nameless = false
		err = syncDir(f.g.FS, f.g.FS.PathDir(f.name))
	}
	if err != nil {
		f.g.fails(err)
	}
	return nil
}

func (f *guardedFile) Sync() error     { return f.sync(f.File.Sync) }
func (f *guardedFile) SyncData() error { return f.sync(f.File.SyncData) }

func (f *guardedFile) SyncTo(length int64) (full bool, err error) {
	err = f.sync(func() (err error) {
		full, err = f.File.SyncTo(length)
		return err
	})
	return full, err
}

func (f *guardedFile) Close() error {
	err := f.File.Close()
	if err != nil {
		f.g.fails(err)
	}
	return nil
}
