package disk

import (
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A crashable is a file system in memory that can be cloned while it is in use. Three methods of vfs.MemFS take its read lock
// twice, and deadlock if CrashClone asks for the write lock in between. A crashable keeps those methods and CrashClone apart.
type crashable struct {
	*vfs.MemFS
	mu sync.Mutex
}

func newCrashable() *crashable { return &crashable{MemFS: vfs.NewCrashableMem()} }

func (c *crashable) CrashClone(config vfs.CrashCloneCfg) *vfs.MemFS {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.MemFS.CrashClone(config)
}

func (c *crashable) Link(from, to string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.MemFS.Link(from, to)
}

func (c *crashable) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.MemFS.ReuseForWrite(from, to, category)
}

func (c *crashable) Lock(name string) (io.Closer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.MemFS.Lock(name)
}
