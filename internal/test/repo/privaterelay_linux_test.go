//go:build long || medium

package repo

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

var withACME = flag.Bool("acme", false, "follow docs/private-relay.md; needs root, and Debian's packages pebble and systemd")

// TestPrivateRelayGuide runs the guide's commands, from the configuration on, in namespaces without a network. The script in
// testdata provides the server, and checks the result of each block of commands.
func TestPrivateRelayGuide(t *testing.T) {
	if !*withACME {
		t.Skip("needs -acme")
	}
	dir := t.TempDir()
	require.NoError(t, testenv.Build(root+"/cmd/sotto", dir))
	blocks := codeBlock.FindAllStringSubmatch(pages(t)["docs/private-relay.md"], -1)
	names := []string{"install", "configure", "start", "backup", "restore", "upgrade", "replace", "move"}
	require.Len(t, blocks, len(names))
	for i, name := range names {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".sh"), []byte(blocks[i][3]), 0o600))
	}

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "internal/test/repo/testdata/privaterelay.sh", dir)
	cmd.Dir = root
	cmd.Env = []string{"HOME=" + dir, "PATH=" + strings.Join([]string{dir, os.Getenv("PATH"), "/usr/sbin"}, ":")}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID, // so that all its processes end with it
		Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS,
	}
	output, err := cmd.CombinedOutput()
	t.Logf("%s", output)
	require.NoError(t, err)
}
