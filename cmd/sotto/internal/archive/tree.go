package archive

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/internal/files"
)

// fewEntries is how many entries are synced one by one. Syncing the whole file system is faster for more,
// but also waits for what other programs have written.
const fewEntries = 8

// A Tree is the Sink that stores entries in a Stage. It creates each in one of the folders that it has open, and
// never looks a path up in the file system. So no path can lead through a link, or out of the stage.
type Tree struct {
	// Renamed and LeftOut report what the file system cannot store as it is. Their error ends the transfer.
	Renamed func(path, name string) error
	LeftOut func(path string, why error) error

	kept     keptFiles
	syncEach bool
	open     []openFolder // the tree itself, and the path to the latest entry
	file     *outFile     // nil between files
	tops     []*node
	readOnly []*node // folders
	links    []*node // only on Windows
	hasData  bool    // of files that are not streams
	buffer   []byte
}

// A node is where an entry has been stored.
type node struct {
	parent        *node // nil at the top
	name, offered string
}

// path returns the path of n, given the name of its node at the top.
func (n *node) path(nameOf func(top *node) string) string {
	if n.parent == nil {
		return nameOf(n)
	}
	return filepath.Join(n.parent.path(nameOf), n.name)
}

func stagedName(top *node) string { return top.name }

type openFolder struct {
	root    *os.Root
	node    *node
	modTime time.Time
}

func newTree(root *os.Root, entries int64) *Tree {
	return &Tree{syncEach: entries <= fewEntries || !canSyncFS, open: []openFolder{{root: root}}}
}

func (t *Tree) innermost() openFolder { return t.open[len(t.open)-1] }

func (t *Tree) Add(e *Entry) (err error) {
	depth, offered := strings.Count(e.Path, "/"), path.Base(e.Path)
	if err := t.closeFolders(depth); err != nil {
		return err
	}
	parent := t.innermost()
	n := &node{parent: parent.node, offered: offered}
	switch e.Type {
	case File:
		err = t.addFile(parent.root, n, e)
	case Folder:
		err = t.addFolder(parent.root, n, e)
	case Link:
		n.name, err = createUnderAnyName(offered, func(name string) error { return parent.root.Symlink(filepath.FromSlash(e.Target), name) })
		if err != nil && !files.IsDiskFull(err) {
			return t.LeftOut(e.Path, fmt.Errorf("the receiver cannot create this link: %w", files.WithoutPath(err)))
		}
		if runtime.GOOS == "windows" {
			t.links = append(t.links, n)
		}
	}
	if err != nil {
		return err
	}
	if depth == 0 {
		t.tops = append(t.tops, n)
	}
	if n.name != offered {
		return t.Renamed(e.Path, n.name)
	}
	return nil
}

func (t *Tree) addFolder(parent *os.Root, n *node, e *Entry) (err error) {
	if n.name, err = createUnderAnyName(n.offered, func(name string) error { return parent.Mkdir(name, e.Perm|0o700) }); err != nil {
		return err
	}
	root, err := parent.OpenRoot(n.name)
	if err != nil {
		return err
	}
	if t.open = append(t.open, openFolder{root, n, e.ModTime}); e.Perm&0o200 == 0 {
		t.readOnly = append(t.readOnly, n)
	}
	return nil
}

// closeFolders gives the folders below this depth their dates, now that they are complete.
func (t *Tree) closeFolders(depth int) (err error) {
	for len(t.open) > depth+1 && err == nil {
		f := t.innermost()
		t.open = t.open[:len(t.open)-1]
		setDate(f.root, ".", f.modTime)
		if t.syncEach {
			err = syncFolder(f.root)
		}
		err = cmp.Or(err, f.root.Close())
	}
	return err
}

// setDate also sets the time of access, without which exfat-fuse ignores the call.
func setDate(root *os.Root, name string, date time.Time) {
	_ = root.Chtimes(name, time.Now(), date) // not every file system can keep every date
}

func syncFolder(root *os.Root) error {
	dir, err := root.Open(".")
	if err != nil || runtime.GOOS == "windows" { // where that is impossible, as for files.SyncDir
		_ = dir.Close()
		return nil
	}
	return cmp.Or(syncFile(dir), dir.Close())
}

func (t *Tree) addFile(parent *os.Root, n *node, e *Entry) (err error) {
	f, perm := &outFile{entry: *e, claim: t.kept.claims[e.Path]}, e.Perm|0o400
	n.name, err = createUnderAnyName(n.offered, func(name string) (err error) {
		if n.name = name; f.claim != nil {
			return renameNew(t.kept.stage, filepath.Join(keptDir, f.claim.key), filepath.Join(treeDir, n.path(stagedName)))
		}
		f.file, err = files.OpenIn(parent, name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
		return err
	})
	if f.name = n.name; err == nil && f.claim != nil {
		err = f.openKept(parent, perm&t.kept.allowed)
	}
	if f.file != nil {
		t.file = f
	}
	return err
}

func (t *Tree) Write(block []byte) error {
	t.hasData = t.hasData || t.file.entry.Size > 0
	return t.unlessTooLarge(func() error { return t.file.write(block) })
}

func (t *Tree) Hole(size int64) error {
	return t.unlessTooLarge(func() error { return t.file.hole(size) })
}

// unlessTooLarge writes to the current file. Once that exceeds the limit of the file system, such as 4 GiB
// on FAT32, it is left out, and the rest of it is ignored.
func (t *Tree) unlessTooLarge(write func() error) error {
	if t.file.tooLarge {
		return nil
	}
	const tooLargeOnWindows = syscall.Errno(223)
	err := write()
	if t.file.tooLarge = errors.Is(err, syscall.EFBIG) || runtime.GOOS == "windows" && errors.Is(err, tooLargeOnWindows); t.file.tooLarge {
		return t.LeftOut(t.file.entry.Path, errors.New("it exceeds the size that the receiver's file system or ulimit allows"))
	}
	return err
}

func (t *Tree) EndFile(whole bool) error {
	f, parent := t.file, t.innermost().root
	if whole {
		if err := t.unlessTooLarge(func() error { return f.finish(t.syncEach) }); err != nil {
			return err
		}
	}
	t.file = nil
	delete(t.kept.claims, f.entry.Path)
	if err := f.file.Close(); err != nil {
		return err
	}
	if whole && !f.tooLarge {
		setDate(parent, f.name, f.entry.ModTime)
		return nil
	}
	if len(t.open) == 1 {
		t.tops = t.tops[:len(t.tops)-1]
	}
	return parent.Remove(f.name)
}

// CanResume reports whether files of earlier transfers have been taken over.
func (t *Tree) CanResume() bool { return t.kept.unclaimed != nil }

// Has reports whether an earlier transfer has left a block of the file with this SHA-256 hash. Ask before the
// file is added, for its first block at least, and for the blocks in their order.
func (t *Tree) Has(path string, number int64, hash [sha256.Size]byte) bool {
	c := t.kept.claim(path)
	if c == nil {
		return false
	}
	if t.buffer == nil {
		t.buffer = make([]byte, BlockSize)
	}
	if t.file != nil && t.file.claim == c {
		// In a block that it has partly overwritten, the sender could guess a single byte.
		return number*BlockSize >= t.file.offset && c.compare(t.file.file, number, hash, t.buffer)
	}
	f, err := files.OpenIn(t.kept.dir, c.key, os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	return c.compare(f, number, hash, t.buffer)
}

// Keep takes the place of Write for each block for which Has has returned true.
func (t *Tree) Keep(size int64) error {
	return t.unlessTooLarge(func() error { return t.file.keep(size) })
}

// sync makes the entries durable. None may be added afterwards.
func (t *Tree) sync(stage *os.File) error {
	if err := cmp.Or(t.closeFolders(0), t.relinkFolders()); err != nil || t.syncEach {
		return err
	}
	return syncFS(stage)
}

// relinkFolders creates the links to folders again. On Windows they are of their own kind, which Root.Symlink
// chooses only if the folder already exists within its root.
func (t *Tree) relinkFolders() error {
	root := t.open[0].root
	for _, link := range t.links {
		path := link.path(stagedName)
		if info, err := root.Stat(path); err != nil || !info.IsDir() {
			continue
		}
		target, err := root.Readlink(path)
		if err == nil {
			err = cmp.Or(root.Remove(path), root.Symlink(target, path))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// close keeps a file that is incomplete, unless it is a stream.
func (t *Tree) close() {
	if t.file != nil && t.file.entry.Size < 0 {
		_ = t.EndFile(false)
	} else if t.file != nil {
		_ = t.file.file.Close()
	}
	for _, f := range t.open {
		_ = f.root.Close()
	}
	t.kept.close()
	t.file, t.open = nil, nil
}
