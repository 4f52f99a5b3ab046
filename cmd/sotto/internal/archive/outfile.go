package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/sotto-relay/sotto/internal/files"
)

// An outFile is the file of a Tree that is being written. If it was kept from an earlier transfer, each of its
// bytes is confirmed, overwritten, cleared or cut off.
type outFile struct {
	entry    Entry
	name     string // in its folder
	file     *os.File
	claim    *claim // nil unless it was kept
	keptSize int64
	offset   int64
	flushed  int64 // up to here, the disk has been asked to write
	tooLarge bool
}

// openKept opens the kept file, which has been moved to the folder, and gives it new permissions.
func (f *outFile) openKept(folder *os.Root, perm fs.FileMode) (err error) {
	f.file, err = files.OpenIn(folder, f.name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrPermission) && folder.Chmod(f.name, 0o600) == nil {
		f.file, err = files.OpenIn(folder, f.name, os.O_RDWR, 0)
	}
	if err != nil {
		return err
	}
	_ = f.file.Chmod(perm) // not every file system has permissions
	kept, err := f.file.Stat()
	if err == nil {
		f.keptSize = kept.Size()
	}
	return err
}

func (f *outFile) write(block []byte) error {
	start := f.offset
	if !f.entry.Sparse {
		f.offset += int64(len(block))
		return f.writeAt(block, start)
	}
	if err := f.hole(int64(len(block))); err != nil {
		return err
	}
	for at, pages := range dataPages(block) {
		if err := f.writeAt(pages, start+int64(at)); err != nil {
			return err
		}
	}
	return nil
}

// writeAt has the disk work while more data arrives, so that little is left for the final sync.
func (f *outFile) writeAt(data []byte, at int64) error {
	const step = 8 << 20
	_, err := f.file.WriteAt(data, at)
	if end := at + int64(len(data)); end-f.flushed >= step {
		startWriteback(f.file, f.flushed, end-f.flushed)
		f.flushed = end
	}
	return err
}

// hole skips so many bytes, and clears what a kept file has there.
func (f *outFile) hole(size int64) (err error) {
	at, limit := f.offset, min(f.offset+size, f.keptSize)
	for f.offset += size; at < limit && err == nil; {
		var end int64
		at, end = nextData(f.file, at, limit)
		err = WriteZeros(func(b []byte) error {
			at += int64(len(b))
			return f.writeAt(b, at-int64(len(b)))
		}, end-at)
	}
	return err
}

func (f *outFile) keep(size int64) error {
	if !f.claim.use(block{f.offset, size}) {
		return fmt.Errorf("%w: a block of %.200q is to be kept, but was not confirmed", ErrInvalid, f.entry.Path)
	}
	f.offset += size
	return nil
}

func (f *outFile) finish(sync bool) error {
	if f.entry.Sparse || f.keptSize > f.offset {
		if err := f.file.Truncate(f.offset); err != nil {
			return err
		}
	}
	if sync {
		return syncFile(f.file)
	}
	return nil
}
