package archive

import (
	"cmp"
	"fmt"
	"os"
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

// replaceWithKept puts the kept file in the place of the new and empty one, whose permissions it gets.
func (f *outFile) replaceWithKept(root *os.Root, path string) error {
	empty, err := f.file.Stat()
	if err := cmp.Or(err, f.file.Close(), root.Remove(path)); err != nil {
		return err
	}
	_ = root.Chmod(f.claim.file, 0o600) // not every file system has permissions
	if err := root.Rename(f.claim.file, path); err != nil {
		return err
	}
	if f.file, err = root.OpenFile(path, os.O_RDWR, 0); err != nil {
		return err
	}
	_ = f.file.Chmod(empty.Mode())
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
