package locate

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/mesh/internal/meshtest"
)

// Who makes up clients pushes out its own.
func TestAttestedShare(t *testing.T) {
	a, honest, evil := NewAttested(100), meshtest.Key(1000), meshtest.Key(1001)
	for i := range 40 {
		a.put(meshtest.Key(i), honest)
	}
	for i := 40; i < 2000; i++ {
		a.put(meshtest.Key(i), evil)
	}
	assert.Len(t, a.shownBy, 100)
	for i := range 40 {
		assert.True(t, a.Has(meshtest.Key(i)), i)
	}
	a.put(meshtest.Key(5000), meshtest.Key(1002)) // a third relay finds room
	assert.True(t, a.Has(meshtest.Key(5000)))
	assert.True(t, a.Has(meshtest.Key(0)))
	assert.False(t, a.Has(meshtest.Key(1940)), "the oldest of the relay with the most")
	a.put(meshtest.Key(0), honest) // it is used
	for i := 6000; i < 6100; i++ {
		a.put(meshtest.Key(i), honest)
	}
	assert.Len(t, a.shownBy, 100)
	assert.False(t, a.Has(meshtest.Key(1)), "the oldest")
	sum := 0
	for _, its := range a.groups {
		sum += its.Len()
	}
	assert.Equal(t, 100, sum)
	assert.LessOrEqual(t, len(a.unsaved), 100)
}

// The clients are there after a restart, and those that were pushed out are not.
func TestAttestedSaved(t *testing.T) {
	state, source := inbox.NewMemoryState(nil), meshtest.Key(1000)
	a := NewAttested(300)
	save := func() {
		for len(a.unsaved) > 0 {
			changed := a.TakeUnsaved()
			assert.LessOrEqual(t, len(changed), savedPerCall)
			for key, value := range changed {
				if value == nil {
					require.NoError(t, state.Delete(t.Context(), AttestedBucket, string(key[:])))
				} else {
					require.NoError(t, state.Put(t.Context(), AttestedBucket, string(key[:]), value))
				}
			}
		}
	}
	for i := range 300 {
		a.put(meshtest.Key(i), source)
	}
	save()
	for i := 300; i < 350; i++ {
		a.put(meshtest.Key(i), source)
	}
	save()
	require.NoError(t, state.Put(t.Context(), AttestedBucket, "short", nil))
	b := NewAttested(300)
	require.NoError(t, b.Load(t.Context(), state))
	assert.Equal(t, a.shownBy, b.shownBy)
	assert.Empty(t, b.unsaved)
}
