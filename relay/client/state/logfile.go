package state

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
)

const (
	logName         = "state.log"
	temporarySuffix = ".new" // of a log that is being rewritten

	changesPerFrame = 256 // in a rewritten log

	// The file grows by this many zeros at a time. Overwriting them changes no metadata, so its sync is cheaper.
	growth = 128 << 10
)

// A logFile is the file of a directory, and its content in memory.
//
// Any goroutine may call refresh and view. They need no lock on the directory, because the committed part of
// a file never changes. The other methods are for the writer, while it holds that lock.
//
// The file is open only during a call. Otherwise an idle process would keep a replaced file on the disk, with
// its deleted keys, and on Windows it would prevent the replacement.
type logFile struct {
	path string

	// The generation whose name this process knows to be on disk. The process that renamed the file may have
	// been killed before it synced the directory. Owned by the writer.
	durable uint64

	mu     sync.Mutex
	read   header      // how far table reflects the file
	table  *table      // nil until the file is first read
	source fs.FileInfo // of the file from which table was read
}

// view calls f with the table, which f must not change or keep.
func (l *logFile) view(f func(*table)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.table)
}

// refresh brings the table up to date.
func (l *logFile) refresh() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	f, err := input.Open(l.path)
	if err != nil {
		return err
	}
	defer f.Close()
	return l.catchUp(f)
}

// catchUp applies the committed frames that have not been read yet. The caller holds mu.
func (l *logFile) catchUp(f *os.File) error {
	var encoded [headerSize]byte
	_, err := f.ReadAt(encoded[:], 0)
	if errors.Is(err, io.EOF) {
		return l.named(damaged("its header is incomplete"))
	} else if err != nil {
		return err
	}
	h, err := decodeHeader(encoded)
	if err != nil {
		return l.named(err)
	}
	if h == l.read {
		return nil
	}
	t, at, source := l.table, l.read, l.source
	if t == nil || h.generation != at.generation || h.committed < at.committed {
		t, at = newTable(), header{h.generation, headerSize}
		source, err = f.Stat()
		if err != nil {
			return err
		}
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if size < h.committed {
		return l.truncated(size, h)
	}
	b := make([]byte, h.committed-at.committed)
	if _, err := f.ReadAt(b, at.committed); err != nil {
		return err
	}
	changes, end := decodeFrames(at, b)
	if end != h {
		return l.named(damaged("the record at byte %d is invalid", end.committed))
	}
	for _, c := range changes {
		t.apply(c)
	}
	l.table, l.read, l.source = t, h, source
	return nil
}

// decodeFrames returns the changes of the valid frames at the start of b, and where those frames end.
func decodeFrames(at header, b []byte) (all []change, end header) {
	for {
		changes, size, ok := decodeFrame(at, b)
		if !ok {
			return all, at
		}
		all = append(all, changes...)
		at.committed += size
		b = b[size:]
	}
}

func (l *logFile) named(err error) error { return fmt.Errorf("%s: %w", l.path, err) }

func (l *logFile) truncated(size int64, h header) error {
	return l.named(damaged("it has only %d of %d bytes", size, h.committed))
}

// append durably adds the changes that prepare chooses, given the current table.
func (l *logFile) append(prepare func(*table) []change) error {
	f, err := l.openForWriting()
	if err != nil {
		return err
	}
	defer f.Close()
	at, err := l.recover(f)
	if err != nil {
		return err
	}
	var changes []change
	l.view(func(t *table) { changes = prepare(t) })
	if len(changes) == 0 {
		return nil
	}
	frame := encodeFrame(at, changes)
	err = writeFrame(f, frame, at.committed)
	if err == nil {
		err = l.commit(f, header{at.generation, at.committed + int64(len(frame))})
	}
	if err != nil {
		_ = f.Truncate(at.committed) // or the next writer would commit the frame
		return err
	}
	_, err = l.load(f)
	return err
}

// writeFrame writes a frame, and makes room for the next ones if it has extended the file.
func writeFrame(f *os.File, frame []byte, offset int64) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(frame, offset); err != nil {
		return err
	}
	if end := offset + int64(len(frame)); end > size {
		_, _ = f.WriteAt(make([]byte, growth), end) // the disk may be too full for that
	}
	return nil
}

// openForWriting opens the file. It creates a missing one, unless that has vanished while the Store was open.
func (l *logFile) openForWriting() (*os.File, error) {
	f, err := os.OpenFile(l.path, os.O_RDWR, 0)
	isFirstUse := false
	l.view(func(t *table) { isFirstUse = t == nil })
	if !errors.Is(err, fs.ErrNotExist) || !isFirstUse {
		return f, err
	}
	dir := filepath.Dir(l.path)
	if err := files.SyncDir(filepath.Dir(dir)); err != nil {
		return nil, err
	}
	if _, err := l.replace(nil, nil); err != nil {
		return nil, err
	}
	return os.OpenFile(l.path, os.O_RDWR, 0)
}

// load brings the table up to date, and returns the file's header.
func (l *logFile) load(f *os.File) (header, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.catchUp(f)
	return l.read, err
}

// recover is like load, but also deals with what follows the committed part. Valid frames there are committed,
// since a power cut may have undone the update of the header. The rest is from an interrupted write.
func (l *logFile) recover(f *os.File) (header, error) {
	at, err := l.load(f)
	if err != nil {
		return at, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return at, err
	}
	if size < at.committed {
		return at, l.truncated(size, at)
	}
	var next [frameHeadSize]byte
	if _, err := f.ReadAt(next[:], at.committed); err != nil && !errors.Is(err, io.EOF) {
		return at, err
	}
	if next == [frameHeadSize]byte{} {
		return at, nil
	}
	tail := make([]byte, size-at.committed)
	if _, err := f.ReadAt(tail, at.committed); err != nil {
		return at, err
	}
	_, end := decodeFrames(at, tail)
	if err := f.Truncate(end.committed); err != nil {
		return at, err
	}
	if err := l.commit(f, end); err != nil {
		return at, err
	}
	return l.load(f)
}

// commit syncs the file, and then shows its new frames to readers. The header needs no sync of its own; see recover.
func (l *logFile) commit(f *os.File, h header) error {
	if l.durable != h.generation {
		if err := files.SyncDir(filepath.Dir(l.path)); err != nil {
			return err
		}
		l.durable = h.generation
	}
	if err := files.SyncData(f); err != nil {
		return err
	}
	_, err := f.WriteAt(h.encode(), 0)
	return err
}

// isWasteful reports whether the file has deleted card keys, or exceeds twice its content by more than slack bytes.
func (l *logFile) isWasteful(slack int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.table != nil && (l.table.hasDeletedKeys || l.read.committed > 2*l.table.size+slack)
}

// compact rewrites the file without its deleted and replaced values. It follows a successful append.
func (l *logFile) compact() error {
	var content []change
	var source fs.FileInfo
	l.view(func(t *table) { content, source = t.snapshot(), l.source })
	h, err := l.replace(content, source)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.read = h
	l.table.hasDeletedKeys = false
	return nil
}

// replace atomically and durably replaces the file with one of a new generation. source is the file that has the content now.
func (l *logFile) replace(content []change, source fs.FileInfo) (header, error) {
	temporary := l.path + temporarySuffix // always the same, so that what a crash leaves is removed
	_ = os.Remove(temporary)
	f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return header{}, err
	}
	files.Give(f, l.path, source)
	h, err := writeLog(f, content)
	if err == nil {
		err = input.RetryBusy(func() error { return os.Rename(temporary, l.path) })
	}
	if err != nil {
		_ = os.Remove(temporary)
		return h, err
	}
	if err := files.SyncDir(filepath.Dir(l.path)); err != nil {
		return h, err
	}
	l.durable = h.generation
	return h, nil
}

// writeLog writes, syncs and closes an empty file.
func writeLog(f *os.File, content []change) (h header, err error) {
	defer func() { err = errors.Join(err, f.Close()) }()
	h = header{generation: rand.Uint64(), committed: headerSize}
	for changes := range slices.Chunk(content, changesPerFrame) {
		frame := encodeFrame(h, changes)
		if _, err := f.WriteAt(frame, h.committed); err != nil {
			return h, err
		}
		h.committed += int64(len(frame))
	}
	if _, err := f.WriteAt(h.encode(), 0); err != nil {
		return h, err
	}
	return h, files.Sync(f)
}
