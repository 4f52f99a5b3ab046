package crypto

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestIdentityAfterFSGroup(t *testing.T) {
	const pod, volume = "10.96.0.1", fs.ModeSetgid | 0o770
	for _, test := range []struct {
		name, service string
		dir, file     fs.FileMode
		isAccepted    bool
	}{
		{"second start", pod, volume, 0o660, true},
		{"root of a volume", pod, volume | 0o005, 0o660, true},
		{"secret", pod, fs.ModeSetgid | 0o755, 0o440, true},
		{"no pod", "", volume, 0o660, false},
		{"no setgid bit", pod, 0o770, 0o660, false},
		{"others can write to the directory", pod, volume | 0o007, 0o660, false},
		{"others can write", pod, volume, 0o662, false},
		{"others can read", pod, volume, 0o664, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Setenv("KUBERNETES_SERVICE_HOST", test.service)
			dir := t.TempDir()
			file, link := filepath.Join(dir, "identity"), filepath.Join(t.TempDir(), "link")
			created, err := LoadOrCreateIdentity(file)
			require.NoError(t, err)
			require.NoError(t, os.Symlink(file, link))
			require.NoError(t, os.Chmod(file, test.file))
			require.NoError(t, os.Chmod(dir, test.dir))

			for _, path := range []string{file, link} {
				loaded, err := LoadOrCreateIdentity(path)
				if !test.isAccepted {
					assert.ErrorContains(t, err, "other users have access")
					continue
				}
				require.NoError(t, err)
				assert.Equal(t, created.Public(), loaded.Public())
			}
		})
	}
}
