//go:build linux || darwin || freebsd || windows

package files

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestFreeSpace(t *testing.T) {
	for _, dir := range []string{t.TempDir(), "."} {
		free, known := FreeSpace(dir)
		assert.True(t, known, dir)
		assert.Positive(t, free, dir)
	}
	_, known := FreeSpace(filepath.Join(t.TempDir(), "missing"))
	assert.False(t, known)
}
