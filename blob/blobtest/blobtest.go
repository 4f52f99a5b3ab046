// Package blobtest is the conformance suite for implementations of [blob.Store]. It depends only on
// this module and the standard library:
//
//	func TestStore(t *testing.T) {
//		blobtest.TestStore(t, func(t *testing.T) blob.Store { return mystore.New() })
//	}
//
// Durability and the behavior of a full store need tests of their own.
package blobtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/sotto-relay/sotto/blob"
)

// TestStore checks the contract of [blob.Store]. Each case calls open, which must return an empty store.
func TestStore(t *testing.T, open func(t *testing.T) blob.Store) {
	for _, c := range []struct {
		name string
		run  func(rig)
	}{
		{"Get", testGet}, {"Replace", testReplace}, {"List", testList}, {"Delete", testDelete},
		{"DeleteWhileListing", testDeleteWhileListing}, {"Concurrent", testConcurrent}, {"Canceled", testCanceled},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(rig{t, open(t)}) })
	}
}

// A rig's methods do not stop the test, so any goroutine may call them.
type rig struct {
	*testing.T
	store blob.Store
}

func (r rig) expect(what string, err, want error) {
	r.Helper()
	if !errors.Is(err, want) {
		r.Errorf("%s: got error %v, want %v", what, err, want)
	}
}

func (r rig) put(name string, data []byte) {
	r.Helper()
	r.expect("Put "+name, r.store.Put(r.Context(), name, data), nil)
}

func (r rig) get(name string, offset, size int, want error) []byte {
	r.Helper()
	buf := make([]byte, size)
	r.expect(fmt.Sprintf("Get of %d bytes at %d of %s", size, offset, name), r.store.Get(r.Context(), name, int64(offset), buf), want)
	return buf
}

func (r rig) holds(name string, offset int, want []byte) {
	r.Helper()
	if !bytes.Equal(r.get(name, offset, len(want), nil), want) {
		r.Errorf("the %d bytes at %d of %s differ from what was put", len(want), offset, name)
	}
}

func (r rig) delete(names ...string) {
	r.Helper()
	r.expect("Delete", r.store.Delete(r.Context(), names), nil)
}

func (r rig) lists(folder string, want map[string]int64) {
	r.Helper()
	got := make(map[string]int64)
	for s, err := range r.store.List(r.Context(), folder) {
		r.expect("List "+folder, err, nil)
		got[s.Name] += s.Size // so that a duplicate shows
	}
	if !maps.Equal(got, want) {
		r.Errorf("List %s: got %v, want %v", folder, got, want)
	}
}

func testGet(r rig) {
	const size = 1<<20 + 256
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	r.get("a/b/0", 0, 1, blob.ErrNotFound)
	r.put("a/b/0", data)
	r.put("a/b/1", data[:1])
	r.holds("a/b/1", 0, data[:1])
	for _, span := range [][2]int{{0, size}, {0, 1}, {1, 2}, {65537, 200_000}, {size - 1, size}} {
		r.holds("a/b/0", span[0], data[span[0]:span[1]])
	}
	r.get("a/b/0", size-1, 2, io.ErrUnexpectedEOF)
	r.get("a/b/0", size, 1, io.ErrUnexpectedEOF)
	r.get("a/b/0", 2*size, 1, io.ErrUnexpectedEOF)
	r.get("a/b/1", 0, 2, io.ErrUnexpectedEOF)
	r.get("a/b/2", 5, 1, blob.ErrNotFound)
}

func testReplace(r rig) {
	r.put("a/0", []byte("the first"))
	r.put("a/0", []byte("next"))
	r.holds("a/0", 0, []byte("next"))
	r.get("a/0", 0, 5, io.ErrUnexpectedEOF)
	r.lists("a", map[string]int64{"a/0": 4})
}

func testList(r rig) {
	r.lists("a", nil)
	for i, name := range []string{"a/0", "a/b/0", "a/b/c/0", "a/bc/0", "ab/0"} {
		r.put(name, make([]byte, i+1))
	}
	r.lists("a", map[string]int64{"a/0": 1, "a/b/0": 2, "a/b/c/0": 3, "a/bc/0": 4})
	r.lists("a/b", map[string]int64{"a/b/0": 2, "a/b/c/0": 3})
	r.lists("a/c", nil)
	for range r.store.List(r.Context(), "a") {
		break // the runtime panics if the iterator goes on
	}
}

func testDelete(r rig) {
	r.delete()
	r.delete("a/b/0")
	r.put("a/b/0", []byte("x"))
	r.put("a/b/1", []byte("y"))
	names := []string{"a/b/0"}
	for len(names) < 1000 {
		names = append(names, fmt.Sprint("a/c/", len(names)))
	}
	r.delete(names...)
	r.get("a/b/0", 0, 1, blob.ErrNotFound)
	r.lists("a", map[string]int64{"a/b/1": 1})
	r.delete("a/b/1", "a/b/1")
	r.lists("a", nil)
	r.put("a/b/0", []byte("z"))
	r.holds("a/b/0", 0, []byte("z"))
}

func testDeleteWhileListing(r rig) {
	for i := range 12 {
		r.put(fmt.Sprintf("a/%d/%d", i/3, i), []byte("x"))
	}
	for s, err := range r.store.List(r.Context(), "a") {
		r.expect("List", err, nil)
		r.delete(s.Name)
	}
	r.lists("a", nil)
}

// testConcurrent empties a folder while others put into it, and reads a segment while others replace it.
func testConcurrent(r rig) {
	const size = 20_000
	var workers sync.WaitGroup
	for worker := range 8 {
		workers.Go(func() {
			name, data := fmt.Sprint("a/b/", worker), bytes.Repeat([]byte{byte(worker)}, size)
			for range 5 {
				r.put(name, data)
				r.holds(name, 0, data)
				r.delete(name)
				r.put("c/0", data)
				if got := r.get("c/0", 0, size, nil); bytes.Count(got, got[:1]) != size {
					r.Error("Get returned a mixture of two segments")
				}
			}
		})
	}
	workers.Wait()
	r.lists("a", nil)
}

func testCanceled(r rig) {
	r.put("a/0", []byte("x"))
	ctx, cancel := context.WithCancel(r.Context())
	cancel()
	r.expect("Put", r.store.Put(ctx, "a/1", []byte("x")), context.Canceled)
	r.expect("Get", r.store.Get(ctx, "a/0", 0, make([]byte, 1)), context.Canceled)
	r.expect("Delete", r.store.Delete(ctx, []string{"a/0"}), context.Canceled)
	var last error
	for _, last = range r.store.List(ctx, "a") {
	}
	r.expect("List", last, context.Canceled) // or the caller would take the folder for empty
}
