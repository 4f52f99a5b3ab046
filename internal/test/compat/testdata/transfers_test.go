package compat

// This file leaves two unfinished runs of sotto get, which internal/test/cluster continues.

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

func TestMain(m *testing.M) { servetest.Main(m) }

func writeTransfers(t *testing.T, dir string) {
	dir = filepath.Join(dir, "transfers")
	for _, name := range []string{"sender", "by-link", "by-code"} {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
	}
	content := strings.Repeat("0123456789", 20_000)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "sender", "film"), []byte(content), 0o600))

	// These programs use the real clock, so the file is kept for 50 years.
	const ttl = "438000h"
	relay := servetest.Serve(t, "--data", filepath.Join(dir, "relay"), "--limit", "file-ttl="+ttl)
	command := func(folder string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = filepath.Join(dir, folder)
		cmd.Env = []string{"HOME=" + t.TempDir()}
		cmd.Stderr = t.Output()
		return cmd
	}
	sotto := servetest.Program(t)

	// The download fails halfway, at a limit on the size of files.
	link := must(command("sender", sotto, "share", "--relay", relay.URL(), "--link", "--expire", ttl, "film").Output())
	_, ref, _ := strings.Cut(strings.TrimSpace(string(link)), "#")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "ref"), []byte(ref), 0o600))
	const script = `ulimit -f 280 && exec "$@"`
	limited := command("by-link", "/bin/sh", "-c", script, "sh", sotto, "get", "--yes", strings.TrimSpace(string(link)))
	require.Error(t, limited.Run())

	// The transfer waits for the end of a stream, which follows the file.
	share := command("sender", sotto, "share", "--relay", relay.URL(), "--json", "film", "-")
	stream := must(share.StdinPipe())
	out := must(share.StdoutPipe())
	require.NoError(t, share.Start())
	go stream.Write([]byte(content)) // fails when the sender is killed
	var first struct{ Code string }
	require.NoError(t, json.NewDecoder(out).Decode(&first))
	get := command("by-code", sotto, "get", "--yes", first.Code)
	require.NoError(t, get.Start())
	servetest.Eventually(t, "the file has arrived", func() bool {
		found := must(filepath.Glob(filepath.Join(get.Dir, ".sotto-get-*", "new", "film")))
		return len(found) == 1 && string(must(os.ReadFile(found[0]))) == content
	})
	for _, cmd := range []*exec.Cmd{get, share} {
		require.NoError(t, cmd.Process.Kill())
		_ = cmd.Wait()
	}

	relay.Kill()
	for _, socket := range must(filepath.Glob(filepath.Join(dir, "relay", "*.sock"))) {
		require.NoError(t, os.Remove(socket))
	}
}
