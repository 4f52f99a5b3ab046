// Package sortedmap provides a map that can be read in the order of its keys.
package sortedmap

import (
	"iter"
	"slices"
	"strings"
)

// blockSize is the maximum number of items in a block. A change shifts part of one block and occasionally part of the
// list of blocks, which takes microseconds even for millions of items.
const blockSize = 256

// A Map has strings as keys. The zero value is empty. It is not safe for concurrent use, unless all callers only read.
type Map[V any] struct {
	blocks [][]item[V] // none is empty
}

// The value comes first, so that an empty one takes no room.
type item[V any] struct {
	value V
	key   string
}

// find returns the block and the place in it where key is, or would go.
func (m *Map[V]) find(key string) (block, i int, ok bool) {
	block, ok = slices.BinarySearchFunc(m.blocks, key, func(b []item[V], key string) int {
		return strings.Compare(b[0].key, key)
	})
	if ok {
		return block, 0, true
	}
	if block > 0 { // the last one that begins before key
		block--
	}
	if block < len(m.blocks) {
		i, ok = slices.BinarySearchFunc(m.blocks[block], key, func(it item[V], key string) int {
			return strings.Compare(it.key, key)
		})
	}
	return block, i, ok
}

// IsEmpty reports whether the map has no keys.
func (m *Map[V]) IsEmpty() bool { return len(m.blocks) == 0 }

// Get returns the value of a key.
func (m *Map[V]) Get(key string) (value V, ok bool) {
	b, i, ok := m.find(key)
	if !ok {
		return value, false
	}
	return m.blocks[b][i].value, true
}

// Set sets the value of a key. It keeps a new key without copying it.
func (m *Map[V]) Set(key string, value V) {
	b, i, ok := m.find(key)
	if ok {
		m.blocks[b][i].value = value
		return
	}
	if m.IsEmpty() {
		m.blocks = [][]item[V]{nil}
	}
	m.blocks[b] = slices.Insert(m.blocks[b], i, item[V]{value, key})
	if full := m.blocks[b]; len(full) > blockSize {
		half := len(full) / 2
		m.blocks = slices.Insert(m.blocks, b+1, slices.Clone(full[half:]))
		clear(full[half:])
		m.blocks[b] = full[:half]
	}
}

// Delete removes a key, and returns the value that it had.
func (m *Map[V]) Delete(key string) (value V, ok bool) {
	b, i, ok := m.find(key)
	if !ok {
		return value, false
	}
	value = m.blocks[b][i].value
	m.blocks[b] = slices.Delete(m.blocks[b], i, i+1)
	m.shrink(b)
	return value, true
}

// shrink keeps a few items from holding much memory. A block that has become small is removed if it is empty, joins the
// next one if that is small too, or gives up its spare room.
func (m *Map[V]) shrink(b int) {
	block := m.blocks[b]
	switch {
	case len(block) == 0:
		m.blocks = slices.Delete(m.blocks, b, b+1)
	case b+1 < len(m.blocks) && len(block)+len(m.blocks[b+1]) <= blockSize/4:
		m.blocks[b] = slices.Concat(block, m.blocks[b+1])
		m.blocks = slices.Delete(m.blocks, b+1, b+2)
	case len(block) < cap(block)/4:
		m.blocks[b] = slices.Clone(block)
	}
}

// From yields the keys that are not below first, in byte order, with their values. The map must not change meanwhile.
func (m *Map[V]) From(first string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for b, i, _ := m.find(first); b < len(m.blocks); b, i = b+1, 0 {
			for _, it := range m.blocks[b][i:] {
				if !yield(it.key, it.value) {
					return
				}
			}
		}
	}
}
