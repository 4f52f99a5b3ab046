package blobtest_test

import (
	"context"
	"iter"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/blob/blobtest"
)

// An oddStore never waits, and so ignores contexts, as the contract allows.
type oddStore struct{ blob.Store }

func (s oddStore) Put(_ context.Context, name string, data []byte) error {
	return s.Store.Put(context.Background(), name, data)
}

func (s oddStore) Get(_ context.Context, name string, offset int64, buf []byte) error {
	return s.Store.Get(context.Background(), name, offset, buf)
}

func (s oddStore) List(_ context.Context, folder string) iter.Seq2[blob.Segment, error] {
	return s.Store.List(context.Background(), folder)
}

func (s oddStore) Delete(_ context.Context, names []string) error {
	return s.Store.Delete(context.Background(), names)
}

func TestOddStore(t *testing.T) {
	blobtest.TestStore(t, func(*testing.T) blob.Store { return oddStore{new(blob.Memory)} })
}

// A brokenStore hides the errors of List, repeats its segments for ever, and has less than no room.
type brokenStore struct{ blob.Store }

func (s brokenStore) List(ctx context.Context, folder string) iter.Seq2[blob.Segment, error] {
	return func(yield func(blob.Segment, error) bool) {
		for segment, err := range s.Store.List(ctx, folder) {
			for err == nil && yield(segment, nil) {
			}
			return
		}
	}
}

func (brokenStore) Free() (int64, bool) { return -1, true }

// TestBrokenStore runs itself in another process, since a failure cannot be caught otherwise.
func TestBrokenStore(t *testing.T) {
	if os.Getenv("BLOBTEST_CHILD") != "" {
		blobtest.TestStore(t, func(*testing.T) blob.Store { return brokenStore{new(blob.Memory)} })
		return
	}
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, "-test.timeout=1m", "-test.run=^TestBrokenStore$")
	cmd.Env = append(os.Environ(), "BLOBTEST_CHILD=1")
	output, err := cmd.CombinedOutput()
	require.Error(t, err)
	for _, name := range []string{"List", "DeleteWhileListing", "Canceled", "Gauge"} {
		assert.Contains(t, string(output), "--- FAIL: TestBrokenStore/"+name+" ")
	}
}
