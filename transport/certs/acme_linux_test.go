package certs

import (
	"io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCacheAfterFSGroup(t *testing.T) {
	dir := t.TempDir()
	open := func(service string, mode fs.FileMode) error {
		t.Setenv("KUBERNETES_SERVICE_HOST", service)
		require.NoError(t, os.Chmod(dir, mode))
		_, err := NewACME(ACMEOptions{Hosts: []string{"relay.example"}, CacheDir: dir, DirectoryURL: "https://127.0.0.1:1/"})
		return err
	}
	const pod = "10.96.0.1"
	assert.NoError(t, open(pod, fs.ModeSetgid|0o770))
	assert.ErrorContains(t, open("", fs.ModeSetgid|0o770), "accessible to its group")
	assert.ErrorContains(t, open(pod, 0o770), "accessible to its group")
	assert.ErrorContains(t, open(pod, fs.ModeSetgid|0o775), "accessible to others")
}
