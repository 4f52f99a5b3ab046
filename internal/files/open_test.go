package files

import (
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOpenInHandlesLargeFiles(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the hole might be filled")
	}
	const offset = 5 << 30
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer root.Close()
	f, err := OpenIn(root, "large", os.O_WRONLY|os.O_CREATE, 0o600)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("end"), offset)
	require.NoError(t, err)
	require.NoError(t, f.Close())

	f, err = OpenIn(root, "large", os.O_RDONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	end := make([]byte, 3)
	_, err = f.ReadAt(end, offset)
	require.NoError(t, err)
	assert.Equal(t, "end", string(end))
}
