package memlimit

import (
	"fmt"
	"runtime"
	"sync/atomic"
)

// listDivisor gives all lists together a third of the memory. A list is there twice while it is read again, and two
// thirds do not yet make a relay degraded. So a list that was accepted at the start can also be reloaded.
const listDivisor = 3

// listBytes is the memory of all Lists in the process.
var listBytes atomic.Int64

// A List accounts for the memory of a list that is read from a file, such as the keys that a relay admits. It must be
// used by one goroutine at a time. Its share is released when it is garbage collected.
type List struct {
	entryBytes int64
	reserved   *atomic.Int64 // a pointer, for the cleanup
}

// NewList returns an empty List whose entries take at most entryBytes each.
func NewList(entryBytes int64) *List {
	l := &List{entryBytes: entryBytes, reserved: new(atomic.Int64)}
	runtime.AddCleanup(l, func(reserved *atomic.Int64) { listBytes.Add(-reserved.Load()) }, l.reserved)
	return l
}

// Replace calls build, which makes the list's next version and must call reserve before it adds an entry. That fails if
// the entry does not fit. If build fails, the previous version remains accounted for.
func (l *List) Replace(build func(reserve func() error) error) error {
	memory := Limit()
	previous := l.reserved.Load()
	var next int64
	err := build(func() error {
		next += l.entryBytes
		if next > previous && l.resize(next) > memory/listDivisor {
			return fmt.Errorf("only %d entries fit, because all lists together may take a third of the relay's %d MiB of memory; "+
				"shorten the list, or raise the memory limit (GOMEMLIMIT, or that of the container or service)",
				next/l.entryBytes-1, memory>>20)
		}
		return nil
	})
	if err != nil {
		next = previous
	}
	l.resize(next)
	runtime.KeepAlive(l)
	return err
}

// resize sets the list's share, and returns the total of all lists.
func (l *List) resize(bytes int64) int64 { return listBytes.Add(bytes - l.reserved.Swap(bytes)) }
