package main

import (
	"bytes"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

// TestMain is the program itself in processes that tests start.
func TestMain(m *testing.M) {
	if os.Getenv(beProgram) != "" {
		main()
	}
	// A script starts its background jobs with SIGINT ignored. Unless this process catches the signal, its children
	// inherit that, and tests cannot interrupt them.
	if signal.Ignored(os.Interrupt) {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
	testenv.Main(pgtest.Main(m))
}

// TestProcesses runs the program as its users do.
func TestProcesses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	command := func(who string, args ...string) *exec.Cmd {
		return process(t, filepath.Join(dir, who), nil, args...)
	}
	output := func(cmd *exec.Cmd) string {
		t.Helper()
		out, err := cmd.Output()
		require.NoError(t, err, "%s", cmd.Stderr)
		return string(out)
	}

	ready := filepath.Join(dir, "ready")
	relay := command("relay", "serve", "--listen", "ws://127.0.0.1:0", "--ready", ready)
	require.NoError(t, relay.Start())
	url := awaitReady(t, ready).Listeners[0].URL

	address := output(command("bob", "id"))[len("address      "):][:64]
	send := command("ann", "send", "--relay", url, address)
	send.Stdin = bytes.NewBufferString("see you at noon\n")
	assert.Contains(t, output(send), "stored for "+address[:8])
	assert.Regexp(t, `^[0-9a-f]{8} \(.*\): see you at noon\n$`, output(command("bob", "recv", "--relay", url, idle)))

	if onWindows { // which cannot send SIGTERM
		require.NoError(t, relay.Process.Kill())
		_ = relay.Wait()
		return
	}
	require.NoError(t, relay.Process.Signal(syscall.SIGTERM))
	require.NoError(t, relay.Wait(), "%s", relay.Stderr)
	assert.Contains(t, relay.Stderr.(*bytes.Buffer).String(), "ended")

	late := command("ann", "send", "--relay", url, "-m", "x", address)
	require.Error(t, late.Run())
	assert.Equal(t, cli.ExitFailed, late.ProcessState.ExitCode())
	_, err := os.Stat(ready)
	assert.NoError(t, err)
}
