package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/atomicfile"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// ErrFileLimit is the error with which [SaveTo] refuses an offer that exceeds its limits.
var ErrFileLimit = errors.New("client: the file exceeds the size limits for saving")

// SaveLimits restricts what [SaveTo] accepts. Zero fields select the defaults. Subdirectories
// are not counted.
type SaveLimits struct {
	Size  int64                       // bytes per file; default 1 GiB
	Total int64                       // bytes in the directory; default 8 GiB
	Files int                         // files in the directory; default 10,000
	From  func(crypto.PublicKey) bool // allowed senders, called concurrently; default all
}

// SaveTo returns a function for [FilePolicy].Accept that accepts files within the limits into
// dir. It creates dir with mode 0700 if necessary.
func SaveTo(dir string, l SaveLimits) func(context.Context, FileOffer) (string, error) {
	orDefault(&l.Size, 1<<30)
	orDefault(&l.Total, 8<<30)
	orDefault(&l.Files, 10_000)
	return func(_ context.Context, o FileOffer) (string, error) {
		switch {
		case l.From != nil && !l.From(o.From):
			return "", ErrFileRefused
		case o.Size > l.Size:
			return "", ErrFileLimit
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return "", err
		}
		files, used, err := usedIn(dir, partialName(transferKey{o.From, o.Transfer}))
		if err != nil {
			return "", err
		}
		if free := l.Total - used; o.Size > free || o.Underway > free-o.Size || files >= l.Files {
			return "", ErrFileLimit
		}
		return dir, nil
	}
}

// usedIn returns how many files are in a directory, and their bytes, but for one.
func usedIn(dir, but string) (files int, n int64, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && info.Mode().IsRegular() && e.Name() != but { // or it has gone meanwhile
			files++
			n += info.Size()
		}
	}
	return files, n, err
}

// A partial is a hidden file that becomes a file when it is whole.
type partial struct {
	root *os.Root
	name string
	file *os.File
	hash hash.Hash // of what is in it

	size   int64
	whole  int64 // parts that it had when it was opened
	synced bool  // its directory entry is on the disk
}

const (
	partialPrefix = ".sotto-"
	partialSuffix = ".part"
)

// partialName is where the next Client looks for the file.
func partialName(k transferKey) string {
	return fmt.Sprintf("%s%x-%x%s", partialPrefix, k.peer[:], k.id, partialSuffix)
}

// openPartial opens the hidden file of a transfer in a directory, or makes it.
func openPartial(ctx context.Context, dir string, k transferKey, l layout) (*partial, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	p := &partial{root: root, name: partialName(k), hash: sha256.New()}
	removeOld(root, p.name)
	if info, err := root.Lstat(p.name); err == nil && !info.Mode().IsRegular() {
		p.close()
		return nil, fmt.Errorf("client: %s is not a regular file", filepath.Join(dir, p.name))
	}
	p.file, err = root.OpenFile(p.name, os.O_RDWR|os.O_CREATE, 0o600)
	if err == nil {
		err = p.resume(ctx, l)
	}
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// resume keeps the parts that are whole.
func (p *partial) resume(ctx context.Context, l layout) error {
	info, err := p.file.Stat()
	if err != nil {
		return err
	}
	p.whole = l.whole(info.Size())
	p.size = l.offset(p.whole)
	if err := p.file.Truncate(p.size); err != nil {
		return err
	}
	return copyBytes(ctx, p.hash, p.file, p.size)
}

// removeOld removes hidden files that nothing will come for any more.
func removeOld(root *os.Root, but string) {
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return
	}
	for _, e := range entries {
		if e.Name() == but || !strings.HasPrefix(e.Name(), partialPrefix) || !strings.HasSuffix(e.Name(), partialSuffix) {
			continue
		}
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && time.Since(info.ModTime()) > store.Retention {
			_ = root.Remove(e.Name())
		}
	}
}

func (p *partial) write(data []byte) error {
	if _, err := p.file.Write(data); err != nil {
		return err
	}
	p.hash.Write(data)
	p.size += int64(len(data))
	return nil
}

// sync makes what has been written survive a power cut.
func (p *partial) sync() error {
	if !p.synced {
		p.syncDir()
		p.synced = true
	}
	return p.file.Sync()
}

// finish makes a file of it under that name, or the like that is not taken, and
// returns its path. It is on the disk then, with all that is in it.
func (p *partial) finish(name string, sum [32]byte) (string, error) {
	if !bytes.Equal(p.hash.Sum(nil), sum[:]) {
		return "", ErrFileDamaged
	}
	if err := errors.Join(p.file.Sync(), p.file.Close()); err != nil {
		return "", err
	}
	name, err := atomicfile.RenameUnused(p.root, p.name, name)
	if err != nil {
		return "", err
	}
	p.syncDir()
	_ = p.root.Close()
	return filepath.Join(p.root.Name(), name), nil
}

// syncDir makes names last through a power cut, where that can be asked for.
func (p *partial) syncDir() {
	if d, err := p.root.Open("."); err == nil {
		_ = d.Sync()
		_ = d.Close()
	}
}

// remove removes it for good.
func (p *partial) remove() {
	if p == nil {
		return
	}
	if p.file != nil {
		_ = p.file.Close()
	}
	_ = p.root.Remove(p.name)
	_ = p.root.Close()
}

// close leaves it as it is, for later.
func (p *partial) close() {
	if p == nil {
		return
	}
	if p.file != nil {
		_ = p.file.Close()
	}
	_ = p.root.Close()
}
