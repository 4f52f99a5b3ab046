// Package blobtest is the conformance suite for implementations of [blob.Store]. It depends only on
// this module and the standard library:
//
//	func TestStore(t *testing.T) {
//		blobtest.TestStore(t, func(t *testing.T) blob.Store { return mystore.New() })
//	}
//
// It demands what the comments of the interfaces say, and no more. A case that hangs for five minutes ends the
// test program. Durability and the behavior of a full store need tests of their own.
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
	"github.com/sotto-relay/sotto/internal/testenv/watchdog"
)

// TestStore checks the contract of [blob.Store]. Each case calls open, which must return an empty store.
func TestStore(t *testing.T, open func(t *testing.T) blob.Store) {
	for _, c := range []struct {
		name string
		run  func(rig)
	}{
		{"Get", testGet}, {"Replace", testReplace}, {"List", testList}, {"Delete", testDelete},
		{"DeleteWhileListing", testDeleteWhileListing}, {"Concurrent", testConcurrent}, {"Canceled", testCanceled},
		{"Gauge", testGauge},
	} {
		t.Run(c.name, func(t *testing.T) {
			watchdog.Start(t, watchdog.DefaultLimit, "The body of a loop over List may call any method.")
			c.run(rig{t, open(t)})
		})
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

// list returns the sizes of the segments in a folder. It calls visit, if that is not nil, in the body of the loop.
func (r rig) list(ctx context.Context, folder string, visit func(name string)) (map[string]int64, error) {
	sizes := make(map[string]int64)
	for s, err := range r.store.List(ctx, folder) {
		if err != nil {
			return sizes, err
		}
		if _, again := sizes[s.Name]; again {
			return sizes, fmt.Errorf("%s is listed twice", s.Name)
		}
		if len(sizes) == 1000 {
			return sizes, errors.New("more segments are listed than were put")
		}
		sizes[s.Name] = s.Size
		if visit != nil {
			visit(s.Name)
		}
	}
	return sizes, nil
}

func (r rig) lists(folder string, want map[string]int64) {
	r.Helper()
	got, err := r.list(r.Context(), folder, nil)
	r.expect("List "+folder, err, nil)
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
	r.delete("a/b/1")
	r.lists("a", nil)
	r.put("a/b/0", []byte("z"))
	r.holds("a/b/0", 0, []byte("z"))
}

func testDeleteWhileListing(r rig) {
	for i := range 12 {
		r.put(fmt.Sprintf("a/%d/%d", i/3, i), []byte("x"))
	}
	_, err := r.list(r.Context(), "a", func(name string) { r.delete(name) })
	r.expect("List", err, nil)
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

// testCanceled allows a call to finish its work in spite of an ended context, but not to hide that it has not.
func testCanceled(r rig) {
	r.put("a/0", []byte("x"))
	ctx, cancel := context.WithCancel(r.Context())
	cancel()
	finished := func(what string, err error) bool {
		r.Helper()
		if err != nil {
			r.expect(what+" with an ended context", err, context.Canceled)
		}
		return err == nil
	}
	sizes, err := r.list(ctx, "a", nil)
	if finished("List", err) && len(sizes) != 1 {
		r.Errorf("List with an ended context has yielded %v and no error, so a relay would take that for the whole folder", sizes)
	}
	buf := make([]byte, 1)
	err = r.store.Get(ctx, "a/0", 0, buf)
	if finished("Get", err) && buf[0] != 'x' {
		r.Error("Get with an ended context has returned neither the data nor an error")
	}
	err = r.store.Put(ctx, "a/1", []byte("y"))
	if finished("Put", err) {
		r.holds("a/1", 0, []byte("y"))
	}
	err = r.store.Delete(ctx, []string{"a/0"})
	if finished("Delete", err) {
		r.get("a/0", 0, 1, blob.ErrNotFound)
	}
}

func testGauge(r rig) {
	gauge, ok := r.store.(blob.Gauge)
	if !ok {
		r.Skip("the store is no blob.Gauge: a relay cannot refuse a file in advance because it would not fit")
	}
	r.put("a/0", []byte("x"))
	if free, known := gauge.Free(); known && free < 0 {
		r.Errorf("Free returns %d bytes; if the number is unknown, return false", free)
	}
}
