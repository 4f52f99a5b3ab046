//go:build long || medium

package statedir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdviceForAnEmptiedMarkerLosesNothing(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(t.Context(), dir)
	require.NoError(t, err)
	require.NoError(t, s.Put(t.Context(), "bucket", "key", []byte("value")))
	require.NoError(t, s.Close())

	require.NoError(t, os.Truncate(filepath.Join(dir, markerName), 0))
	_, err = Open(t.Context(), dir)
	require.ErrorContains(t, err, "delete that file")

	require.NoError(t, os.Remove(filepath.Join(dir, markerName)))
	s, err = Open(t.Context(), dir)
	require.NoError(t, err)
	defer s.Close()
	value, _, err := s.Get(t.Context(), "bucket", "key")
	require.NoError(t, err)
	require.Equal(t, "value", string(value))
}
