//go:build (long || medium) && unix

package cluster

// These tests run sotto share and sotto get as processes.

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// A sharing is a sotto share that has printed its code, and the sotto get for it, which has not started.
type sharing struct{ share, get *exec.Cmd }

func startSharing(relay *servetest.Process, from, to *person, args ...string) sharing {
	t, share := from.t, from.command(append([]string{"share", "--json", "--relay", relay.URL()}, args...)...)
	out, err := share.StdoutPipe()
	require.NoError(t, err)
	share.Stderr, share.Stdin = new(bytes.Buffer), strings.NewReader("piped")
	require.NoError(t, share.Start())
	var first struct{ Code string }
	require.NoError(t, json.NewDecoder(out).Decode(&first))
	get := to.command("get", first.Code, "--yes")
	get.Stderr = new(bytes.Buffer)
	return sharing{share, get}
}

// exits runs get, and returns the standard error of both sides when they have ended with these codes.
func (s sharing) exits(t *testing.T, shareCode, getCode int) (shared, got string) {
	_, _ = s.get.Run(), s.share.Wait()
	shared, got = s.share.Stderr.(*bytes.Buffer).String(), s.get.Stderr.(*bytes.Buffer).String()
	require.Equal(t, [2]int{shareCode, getCode}, [2]int{s.share.ProcessState.ExitCode(), s.get.ProcessState.ExitCode()}, "%s\n%s", shared, got)
	return shared, got
}

// killGetMidway kills the receiver once it has reported some progress.
func (s sharing) killGetMidway(t *testing.T) {
	s.get.Args = append(s.get.Args, "--json")
	out, err := s.get.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, s.get.Start())
	var line struct{ Done int }
	for lines := bufio.NewReader(out); line.Done == 0; {
		text, err := lines.ReadBytes('\n')
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(text, &line))
	}
	for _, p := range []*exec.Cmd{s.get, s.share} {
		require.NoError(t, p.Process.Kill())
		_ = p.Wait()
	}
}

// withFolder gives a person the folder "top", with a random file of this size and a link.
func (p *person) withFolder(size int64) (data []byte) {
	data, _ = io.ReadAll(io.LimitReader(rand.NewChaCha8([32]byte{}), size))
	require.NoError(p.t, os.MkdirAll(filepath.Join(p.home, "top", "sub"), 0o755))
	require.NoError(p.t, os.WriteFile(filepath.Join(p.home, "top", "sub", "file"), data, 0o644))
	require.NoError(p.t, os.Symlink("sub/file", filepath.Join(p.home, "top", "link")))
	return data
}

func (p *person) has(name string, want []byte) {
	got, err := os.ReadFile(filepath.Join(p.home, name))
	require.NoError(p.t, err)
	assert.True(p.t, bytes.Equal(want, got), name)
}

func (p *person) stages() []string {
	found, _ := filepath.Glob(filepath.Join(p.home, ".sotto-*"))
	return found
}

var slowRelay = []string{"--limit", "brep-byte-rate=8MiB", "--limit", "brep-byte-burst=8MiB"}

func TestKilledTransferResumesFromAnotherSender(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	relay, program := servetest.Serve(t, slowRelay...), servetest.Program(t)
	ann, bob, carl := newPerson(t, program), newPerson(t, program), newPerson(t, program)
	ann.withFolder(48 << 20)
	require.NoError(t, os.WriteFile(filepath.Join(ann.home, "top", "a"), []byte("only Ann has this"), 0o644))
	startSharing(relay, ann, bob, "top").killGetMidway(t)
	require.Len(t, bob.stages(), 1)

	data := carl.withFolder(2<<20 + 1)
	_, got := startSharing(relay, carl, bob, "top").exits(t, 0, 0)
	assert.Contains(t, got, "of top arrived earlier")
	bob.has("top/link", data)
	assert.NoFileExists(t, filepath.Join(bob.home, "top", "a"))
	assert.Empty(t, bob.stages())
}

// withoutRoot makes permissions apply to the person's commands.
func (p *person) withoutRoot() *person {
	if os.Geteuid() != 0 {
		return p
	}
	script := filepath.Join(p.t.TempDir(), "sotto")
	text := "#!/bin/sh\nexec " + servetest.Tool(p.t, "setpriv") + " --bounding-set -dac_override,-dac_read_search '" + p.program + "' \"$@\"\n"
	syscall.ForkLock.RLock() // or a child of another test could inherit the file while it is open for writing
	defer syscall.ForkLock.RUnlock()
	require.NoError(p.t, os.WriteFile(script, []byte(text), 0o700))
	p.program = script
	return p
}

func TestShareWithoutPermissions(t *testing.T) {
	t.Parallel()
	relay, program := servetest.Serve(t), servetest.Program(t)
	ann, bob := newPerson(t, program).withoutRoot(), newPerson(t, program).withoutRoot()
	data := ann.withFolder(100)
	require.NoError(t, os.Mkdir(filepath.Join(ann.home, "top", "lost+found"), 0))

	require.NoError(t, os.Chmod(bob.home, 0o500))
	s := startSharing(relay, ann, bob, "-m", "hello")
	text := new(strings.Builder)
	s.get.Stdout = text
	s.exits(t, 0, 0)
	assert.Equal(t, "hello\n", text.String())

	s = startSharing(relay, ann, bob, "top")
	require.Error(t, s.get.Run())
	assert.Regexp(t, "not writable .*; the code is still valid.*with --dir", s.get.Stderr)
	require.NoError(t, os.Chmod(bob.home, 0o700))
	s.get = bob.command(s.get.Args[1:]...)
	s.get.Stderr = new(bytes.Buffer)
	shared, got := s.exits(t, 3, 3)
	assert.Contains(t, shared, "top/lost+found will be left out")
	for _, text := range []string{shared, got} {
		assert.Contains(t, text, "top/lost+found is left out: it cannot be read: permission denied")
	}
	bob.has("top/link", data)
	startSharing(relay, ann, bob, "top", "--exclude", "lost+found").exits(t, 0, 0)
}

// The limit of the process stands in for that of a file system such as FAT32, and gives the same error.
func TestFileThatIsTooLargeForTheTargetIsLeftOut(t *testing.T) {
	t.Parallel()
	relay, program := servetest.Serve(t), servetest.Program(t)
	ann, bob := newPerson(t, program), newPerson(t, program)
	ann.withFolder(2 << 20)
	require.NoError(t, os.WriteFile(filepath.Join(ann.home, "top", "z"), []byte("last"), 0o644))
	s := startSharing(relay, ann, bob, "top")
	s.get.Path, s.get.Args = "/bin/sh", append([]string{"sh", "-c", `ulimit -f 1000 && exec "$@"`, "sh"}, s.get.Args...)
	shared, got := s.exits(t, 3, 3)
	for _, text := range []string{shared, got} {
		assert.Contains(t, text, "top/sub/file is left out: it exceeds the size")
	}
	assert.NoFileExists(t, filepath.Join(bob.home, "top", "sub", "file"))
	bob.has("top/z", []byte("last"))
	assert.Empty(t, bob.stages())
}

func TestShareOfSparseFileAndStream(t *testing.T) {
	t.Parallel()
	relay, program := servetest.Serve(t), servetest.Program(t)
	ann, bob := newPerson(t, program), newPerson(t, program)
	data := ann.withFolder(1 << 20)
	require.NoError(t, os.Truncate(filepath.Join(ann.home, "top", "sub", "file"), 2<<20))
	startSharing(relay, ann, bob, "top", "-", "-m", "hello").exits(t, 0, 0)
	bob.has("top/link", append(data, make([]byte, 1<<20)...))
	bob.has("stdin", []byte("piped"))
}
