package transfer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
)

const (
	partialPrefix = ".sotto-"
	partialSuffix = ".part"

	// syncEvery is how many bytes are written between background syncs. Without them, the disk
	// would be idle during the transfer and everybody would wait for it at the end.
	syncEvery = 4 << 20

	// abandonAfter is how long a partial file is kept after its last write. Deleting the file loses nothing, except
	// that its bytes must be sent again.
	abandonAfter = 14 * 24 * time.Hour

	// sweepEvery is the least time between two searches of one directory for abandoned files.
	sweepEvery = time.Hour
)

// PartialName returns the name of the hidden file in which a transfer is assembled. A later client
// looks for it under the same name.
func PartialName(from crypto.PublicKey, transfer [16]byte) string {
	return fmt.Sprintf("%s%x-%x%s", partialPrefix, from[:], transfer, partialSuffix)
}

// A partial is the hidden file of a download. Its methods close and remove can be called on nil.
type partial struct {
	root *os.Root
	name string
	file *os.File
	hash hash.Hash // hash covers the content so far.

	size         int64
	resumedParts int64 // complete parts that it had when it was opened
	dirSynced    bool  // its directory entry is on the disk

	unsynced int        // bytes written since the last sync began
	syncing  chan error // has room for the result of the background sync; nil if there is none
}

// openPartial opens or creates the hidden file of a transfer in dir.
func openPartial(ctx context.Context, dir string, k key, l layout) (*partial, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	p := &partial{root: root, name: PartialName(k.peer, k.id), hash: sha256.New()}
	if info, err := root.Lstat(p.name); err == nil && !info.Mode().IsRegular() {
		p.close()
		return nil, fmt.Errorf("client: %s is not a regular file", filepath.Join(dir, p.name))
	}
	p.file, err = files.OpenIn(root, p.name, os.O_RDWR|os.O_CREATE, 0o600)
	if err == nil {
		err = p.resume(ctx, l)
	}
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// resume truncates the file to its complete parts, and hashes them.
func (p *partial) resume(ctx context.Context, l layout) error {
	info, err := p.file.Stat()
	if err != nil {
		return err
	}
	p.resumedParts = l.whole(info.Size())
	p.size = l.offset(p.resumedParts)
	if err := p.file.Truncate(p.size); err != nil {
		return err
	}
	return copyBytes(ctx, p.hash, p.file, p.size)
}

// A sweeper removes abandoned partial files, and limits how often a directory is read for that. It is safe for concurrent use.
type sweeper struct {
	mu    sync.Mutex
	since time.Time
	swept map[string]bool // the directories that were searched since then
}

// sweep searches the directory of p, unless it has done so recently.
func (s *sweeper) sweep(p *partial) {
	const remembered = 1024
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.since) >= sweepEvery || len(s.swept) == remembered {
		s.since = time.Now()
		s.swept = make(map[string]bool)
	}
	if dir := p.root.Name(); !s.swept[dir] {
		s.swept[dir] = true
		removeAbandoned(p.root, p.name)
	}
}

// removeAbandoned removes the hidden files that are too old to be resumed, except for one.
func removeAbandoned(root *os.Root, except string) {
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return
	}
	for _, e := range entries {
		if e.Name() == except || !strings.HasPrefix(e.Name(), partialPrefix) || !strings.HasSuffix(e.Name(), partialSuffix) {
			continue
		}
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && time.Since(info.ModTime()) > abandonAfter {
			_ = root.Remove(e.Name())
		}
	}
}

func (p *partial) write(data []byte) error {
	if _, err := WriteFile(p.file, data); err != nil {
		return err
	}
	p.hash.Write(data)
	p.size += int64(len(data))
	p.unsynced += len(data)
	if p.unsynced < syncEvery || p.syncing != nil && len(p.syncing) == 0 {
		return nil
	}
	if err := p.awaitSync(); err != nil {
		return err
	}
	result := make(chan error, 1)
	p.unsynced, p.syncing = 0, result
	go func() { result <- p.file.Sync() }()
	return nil
}

// awaitSync returns the result of the background sync, if there is one. It must not be ignored,
// because a later sync may succeed although data was lost.
func (p *partial) awaitSync() error {
	if p.syncing == nil {
		return nil
	}
	err := <-p.syncing
	p.syncing = nil
	return err
}

// sync makes what has been written survive a power cut.
func (p *partial) sync() error {
	if !p.dirSynced {
		p.syncDir()
		p.dirSynced = true
	}
	p.unsynced = 0
	return errors.Join(p.awaitSync(), p.file.Sync())
}

// finish verifies the file, and durably renames it to name or an unused variant of it. It returns
// the new path.
func (p *partial) finish(name string, sum [32]byte) (string, error) {
	if !bytes.Equal(p.hash.Sum(nil), sum[:]) {
		return "", ErrDamaged
	}
	if err := errors.Join(p.awaitSync(), p.file.Sync(), p.file.Close()); err != nil {
		return "", err
	}
	name, err := files.RenameUnused(p.root, p.name, name)
	if err != nil {
		return "", err
	}
	p.syncDir()
	_ = p.root.Close()
	return filepath.Join(p.root.Name(), name), nil
}

// syncDir makes the directory's entries durable, where the file system supports that.
func (p *partial) syncDir() {
	if d, err := p.root.Open("."); err == nil {
		_ = d.Sync()
		_ = d.Close()
	}
}

// remove closes and deletes the file.
func (p *partial) remove() {
	if p == nil {
		return
	}
	_ = p.awaitSync()
	_ = p.file.Close()
	_ = p.root.Remove(p.name)
	_ = p.root.Close()
}

// close closes the file and keeps it for a later attempt.
func (p *partial) close() {
	if p == nil {
		return
	}
	if p.file != nil {
		_ = p.awaitSync()
		_ = p.file.Close()
	}
	_ = p.root.Close()
}

// keep is like close, but removes a file that has no complete part. It returns the path, or "".
func (p *partial) keep() (path string) {
	if p.size == 0 {
		p.remove()
		return ""
	}
	p.close()
	return filepath.Join(p.root.Name(), p.name)
}

// Tests replace FreeSpace and WriteFile to simulate a full disk.
var (
	FreeSpace = files.FreeSpace
	WriteFile = (*os.File).Write
)

// checkSpace returns ErrDiskFull if dir is known to lack room for so many bytes.
func checkSpace(dir string, bytes int64) error {
	if free, known := FreeSpace(dir); known && free < bytes {
		return fmt.Errorf("%w: %s has %d bytes free, and the file needs %d", ErrDiskFull, dir, free, bytes)
	}
	return nil
}

// copyBytes copies n bytes, unless ctx is done first.
func copyBytes(ctx context.Context, w io.Writer, r io.Reader, n int64) error {
	for n > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		m, err := io.CopyN(w, r, min(n, 1<<20))
		n -= m
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
	}
	return nil
}
