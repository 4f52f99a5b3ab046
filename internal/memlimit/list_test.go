package memlimit

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func fill(l *List, entries int) error {
	return l.Replace(func(reserve func() error) (err error) {
		for i := 0; i < entries && err == nil; i++ {
			err = reserve()
		}
		return err
	})
}

func TestListsShareAThird(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(300 << 20))
	first, second := NewList(1<<20), NewList(1<<20)
	require.NoError(t, fill(first, 60))
	assert.ErrorContains(t, fill(second, 41), "only 40 entries fit")
	require.NoError(t, fill(second, 40))
	require.NoError(t, fill(first, 60), "a list that fits can be reloaded")
	assert.Error(t, fill(first, 61))
	assert.Error(t, fill(second, 41), "the list that has stayed in use still counts")
	require.NoError(t, fill(first, 10))
	require.NoError(t, fill(second, 90))

	assert.Eventually(t, func() bool { runtime.GC(); return listBytes.Load() == 0 }, time.Minute, time.Millisecond)
}
