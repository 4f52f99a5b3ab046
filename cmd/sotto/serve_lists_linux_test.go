//go:build long

package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
)

// longList returns the text of a list whose lines are valid as keys and as tokens.
func longList(lines int) []byte {
	const start = "1a2b3c4d5e6f7a8b9c0d9e8f7a6b5c4d3e2f1a0b1c2d3e4f5a6b7c8d"
	text := make([]byte, 0, 65*lines)
	for i := range lines {
		text = fmt.Appendf(text, "%s%08x\n", start, i)
	}
	return text
}

// relayWithMemory starts a relay as a process with a memory limit, and returns it with its URL and its log.
func relayWithMemory(t *testing.T, limit string, args ...string) (*exec.Cmd, string, *syncBuffer) {
	dir, log := t.TempDir(), new(syncBuffer)
	ready := filepath.Join(dir, "ready")
	args = append([]string{"serve", "--memory", "--listen", "ws://127.0.0.1:0", "--ready", ready}, args...)
	relay := process(t, dir, []string{"GOMEMLIMIT=" + limit}, args...)
	relay.Stderr = log
	require.NoError(t, relay.Start())
	t.Cleanup(func() {
		_ = relay.Wait()
		if t.Failed() {
			t.Logf("the relay's log:\n%s", log)
		}
	})
	return relay, awaitReady(t, ready).Listeners[0].URL, log
}

// peakMemoryWith returns the bytes that a relay has needed to start with the given contacts.
func peakMemoryWith(t *testing.T, contacts []byte) int {
	list := filepath.Join(t.TempDir(), "contacts")
	require.NoError(t, os.WriteFile(list, contacts, 0o600))
	relay, _, _ := relayWithMemory(t, "512MiB", "--contacts", list)

	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", relay.Process.Pid))
	require.NoError(t, err)
	peakKiB, err := strconv.Atoi(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindStringSubmatch(string(status))[1])
	require.NoError(t, err)
	return peakKiB << 10
}

// It is not parallel, because reading the list at full size takes seconds of processor time.
func TestLongListTakesLittleMemory(t *testing.T) {
	if race.Enabled {
		t.Skip("the race detector's own memory would count too")
	}
	keys, comment, most := 1_600_000, "", 196<<20
	if testenv.Quick() { // comments make the file large, but take little time to read
		keys, comment, most = 50_000, " # "+strings.Repeat("x", 1200), 60<<20
	}
	contacts := bytes.ReplaceAll(longList(keys), []byte("\n"), []byte(comment+"\n"))

	assert.Less(t, peakMemoryWith(t, contacts)-peakMemoryWith(t, longList(1)), most)
}

func TestListThatCannotFitIsRefused(t *testing.T) {
	t.Parallel()
	list := fileWith(t, string(longList(70_000)))
	for _, flag := range []string{"--contacts", "--allow", "--tokens"} {
		relay := process(t, t.TempDir(), []string{"GOMEMLIMIT=16MiB"},
			"serve", "--memory", "--listen", "ws://127.0.0.1:0", flag, list)
		log := new(syncBuffer)
		relay.Stderr = log
		require.NoError(t, relay.Start())
		(&running{t: t}).wants(log, regexp.QuoteMeta(list)+`: only \d+ entries fit, .* 16 MiB .* raise the memory limit`)
		require.Error(t, relay.Wait())
		assert.Equal(t, cli.ExitFailed, relay.ProcessState.ExitCode())
	}
}

func TestRefusedReloadKeepsTheList(t *testing.T) {
	t.Parallel()
	identity, key := person(t)
	list := fileWith(t, key+"\n")
	relay, url, log := relayWithMemory(t, "64MiB", "--allow", list, "--contacts", list)

	require.NoError(t, os.WriteFile(list, longList(300_000), 0o600))
	watcher := &running{t: t}
	watcher.wants(log, "cannot read the contacts; the previous list stays .* entries fit")
	require.NoError(t, relay.Process.Signal(syscall.SIGHUP))
	watcher.wants(log, "cannot reload; .*allowed keys.* entries fit")
	succeeds(t, nil, "recv", "--relay", url, "--identity", identity, "--known-relays", filepath.Join(t.TempDir(), "known"))
}
