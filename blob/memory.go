package blob

import (
	"context"
	"io"
	"iter"
	"path"
	"strings"
	"sync"
)

// Memory is a [Store] whose segments end with the process. The zero value is ready to use. It has no limit
// of its own; a relay applies Limits.FileStoreBytes.
type Memory struct {
	mu      sync.RWMutex
	folders map[string]map[string][]byte // the segments by their immediate folder, then by their names
}

var _ Store = (*Memory)(nil)

// Put implements [Store].
func (m *Memory) Put(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.folders == nil {
		m.folders = make(map[string]map[string][]byte)
	}
	folder := path.Dir(name)
	if m.folders[folder] == nil {
		m.folders[folder] = make(map[string][]byte)
	}
	m.folders[folder][name] = data
	return nil
}

// Get implements [Store].
func (m *Memory) Get(ctx context.Context, name string, offset int64, buf []byte) error {
	m.mu.RLock()
	data, ok := m.folders[path.Dir(name)][name]
	m.mu.RUnlock()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case !ok:
		return ErrNotFound
	case offset+int64(len(buf)) > int64(len(data)):
		return io.ErrUnexpectedEOF
	}
	copy(buf, data[offset:])
	return nil
}

// List implements [Store].
func (m *Memory) List(ctx context.Context, folder string) iter.Seq2[Segment, error] {
	return func(yield func(Segment, error) bool) {
		if err := ctx.Err(); err != nil {
			yield(Segment{}, err)
			return
		}
		for _, s := range m.list(folder) {
			if !yield(s, nil) {
				return
			}
		}
	}
}

func (m *Memory) list(folder string) (found []Segment) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for other, segments := range m.folders {
		if rest, ok := strings.CutPrefix(other, folder); ok && (rest == "" || rest[0] == '/') {
			for name, data := range segments {
				found = append(found, Segment{Name: name, Size: int64(len(data))})
			}
		}
	}
	return found
}

// Delete implements [Store].
func (m *Memory) Delete(ctx context.Context, names []string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range names {
		folder := path.Dir(name)
		if delete(m.folders[folder], name); len(m.folders[folder]) == 0 {
			delete(m.folders, folder)
		}
	}
	return nil
}

// Durable returns false.
func (m *Memory) Durable() bool { return false }
