//go:build long || medium

package console

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func createFiles(t *testing.T, dir string, names ...string) {
	for _, name := range names {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
	}
}

func TestExpandPatterns(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	createFiles(t, dir, "a.jpg", "b.JPG", "c[1].jpg", ".d.jpg", "-", "2025/x/e.jpg", "2026/x/f.png", "2027/g.jpg")
	for args, want := range map[string]string{
		"*.jpg":           "a.jpg b.JPG c[1].jpg",
		"- ?.jpg missing": "- a.jpg b.JPG missing",
		"c[1].* c[1].jpg": "c[1].jpg c[1].jpg",
		".*":              ".d.jpg",
		"*.*":             "./- 2025 2026 2027 a.jpg b.JPG c[1].jpg",
		"*/x":             "2025/x 2026/x",
		"*/*/*.png":       "2026/x/f.png",
		"2027/*":          "2027/g.jpg",
	} {
		paths, err := expandPatterns(strings.Fields(args))
		require.NoError(t, err, args)
		assert.Equal(t, want, filepath.ToSlash(strings.Join(paths, " ")), args)
	}
	for _, pattern := range []string{"*.gif", "missing/*", "a.jpg/*"} {
		_, err := expandPatterns([]string{"a.jpg", pattern})
		assert.EqualError(t, err, "no file matches "+pattern)
	}
}
