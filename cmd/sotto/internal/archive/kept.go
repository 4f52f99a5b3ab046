package archive

import (
	"crypto/sha256"
	"encoding/hex"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sotto-relay/sotto/internal/files"
)

// keptFiles are the files of earlier transfers. They lie in one directory, apart from the tree that is being
// built, so that only those reach the target which the present sender adds again.
type keptFiles struct {
	stage, dir *os.Root          // nil until a leftover is adopted
	allowed    fs.FileMode       // the permissions that the umask leaves to a new file
	unclaimed  map[string]bool   // by key
	claims     map[string]*claim // by the path of the entry, until that has ended
}

// A claim reserves a kept file for one entry.
type claim struct {
	key       string
	next      int64   // the first block that has not been compared
	confirmed []block // those that are equal to the sender's, and not yet used
}

type block struct{ offset, size int64 }

// keyOf returns the name under which a file is kept. It is the same for the path of an entry and, unless
// names have collided, for the path under which the entry was stored.
func keyOf(path string) string {
	names := strings.Split(path, "/")
	for i, name := range names {
		names[i] = files.PortableName(name)
	}
	sum := sha256.Sum256([]byte(strings.Join(names, "/")))
	return hex.EncodeToString(sum[:16])
}

// open creates the directory within a stage.
func (k *keptFiles) open(target *os.Root, stage string) (err error) {
	k.unclaimed, k.claims = make(map[string]bool), make(map[string]*claim)
	if k.stage, err = target.OpenRoot(stage); err != nil {
		return err
	}
	if err := k.stage.Mkdir(keptDir, 0o777); err != nil {
		return err
	}
	info, err := k.stage.Stat(keptDir)
	if err != nil {
		return err
	}
	k.allowed = info.Mode().Perm()
	k.dir, err = k.stage.OpenRoot(keptDir)
	return err
}

func (k *keptFiles) close() {
	for _, root := range []*os.Root{k.dir, k.stage} {
		if root != nil {
			_ = root.Close()
		}
	}
}

// adopt takes the files of a leftover into a stage, and removes the rest. Of two files with one key, the longer stays.
func (k *keptFiles) adopt(l *Leftover, stage string) error {
	target := l.target.root
	if k.stage == nil {
		if err := k.open(target, stage); err != nil {
			return err
		}
	}
	err := l.eachFile(func(file string, info fs.FileInfo, path string) error {
		key := filepath.Base(file)
		if path != "" {
			key = keyOf(path)
		}
		if k.unclaimed[key] {
			if other, err := k.dir.Lstat(key); err == nil && other.Size() >= info.Size() {
				return nil
			}
			_ = k.dir.Remove(key)
		}
		k.unclaimed[key] = true
		return renameNew(target, file, filepath.Join(stage, keptDir, key))
	})
	if err != nil {
		return err
	}
	return l.target.removeStage(l.name, l.lock)
}

// claim returns the claim of an entry, or nil if no file is kept for it.
func (k *keptFiles) claim(path string) *claim {
	if k.claims[path] == nil && len(k.unclaimed) > 0 {
		if key := keyOf(path); k.unclaimed[key] {
			delete(k.unclaimed, key)
			k.claims[path] = &claim{key: key}
		}
	}
	return k.claims[path]
}

// compare reports whether a block of f has this hash, and then records that. The sender chooses neither where
// the block ends nor gets a second try, so it cannot find out the content bit by bit.
func (c *claim) compare(f *os.File, number int64, hash [sha256.Size]byte, buffer []byte) bool {
	if number < c.next {
		return false
	}
	c.next = number + 1
	n, _ := f.ReadAt(buffer, number*BlockSize) // after an error, the hash differs
	if n == 0 || sha256.Sum256(buffer[:n]) != hash {
		return false
	}
	c.confirmed = append(c.confirmed, block{number * BlockSize, int64(n)})
	return true
}

// use reports whether b is the next of the confirmed blocks.
func (c *claim) use(b block) bool {
	if c == nil || len(c.confirmed) == 0 || c.confirmed[0] != b {
		return false
	}
	c.confirmed = c.confirmed[1:]
	return true
}
