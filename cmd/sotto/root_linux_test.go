//go:build long || medium

package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const otherUID = 54321

// A household is the home of a user other than root.
type household struct {
	t         *testing.T
	home, url string
}

func newHousehold(t *testing.T) *household {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir, err := os.MkdirTemp("", "sotto-home-") // the parents of t.TempDir are closed to others
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chown(dir, otherUID, otherUID); err != nil {
		t.Skipf("needs a second user: %v", err)
	}
	return &household{t: t, home: dir, url: runRelay(t).url}
}

// run runs the program as a user, and returns its output, followed by its errors.
func (h *household) run(uid uint32, code int, line string) string {
	h.t.Helper()
	cmd := process(h.t, h.home, []string{"SOTTO_RELAY=" + h.url}, strings.Fields(line)...)
	cmd.Path, cmd.Dir, cmd.Stderr = "/proc/self/exe", h.home, nil // its directory may be closed to the user
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	out, err := cmd.CombinedOutput()
	require.NotNil(h.t, cmd.ProcessState, "%v", err)
	require.Equal(h.t, code, cmd.ProcessState.ExitCode(), "%s", out)
	return string(out)
}

func (h *household) path(name string) string { return filepath.Join(h.home, name) }

// filesOfRoot lists what belongs to root in dir.
func filesOfRoot(t *testing.T, dir string) (all []string) {
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Sys().(*syscall.Stat_t).Uid == 0 {
			all = append(all, path)
		}
		return err
	}))
	return all
}

func TestRootDoesNotLockTheUserOut(t *testing.T) {
	t.Parallel()
	h := newHousehold(t)
	_, address := person(t)
	for _, line := range []string{"group create team", "post team -m one", "read team", "contact add bob " + address,
		"contact rm bob", "use " + h.url, "device shared on", "post team " + fileWith(t, "x"), "read team --dir sotto/files"} {
		h.run(0, 0, line)
	}
	assert.Equal(t, []string{h.path("sotto/files/file")}, filesOfRoot(t, h.home))
	h.run(otherUID, 0, "post team -m two")
	assert.Contains(t, h.run(otherUID, 0, "read team"), "two")
}

func TestRootFollowsTheOwnerOfTheIdentity(t *testing.T) {
	t.Parallel()
	h := newHousehold(t)
	h.run(otherUID, 0, "id --identity hers")
	require.NoError(t, os.Chown(h.home, 0, 0))
	h.run(0, 0, "group create team --identity hers")
	assert.Empty(t, filesOfRoot(t, h.path("hers.state")))

	h.run(0, 0, "id --identity roots")
	require.NoError(t, os.Chown(h.home, otherUID, otherUID))
	h.run(0, 0, "group create team --identity roots")
	assert.Contains(t, filesOfRoot(t, h.home), h.path("roots.state"))
}

func TestRootGivesAwayNoLinkedFile(t *testing.T) {
	t.Parallel()
	h := newHousehold(t)
	h.run(otherUID, 0, "id")
	secrets := t.TempDir()
	for _, name := range []string{"known_relays", "contacts", "identity.state"} {
		target := filepath.Join(secrets, name)
		if name == "identity.state" {
			require.NoError(t, os.Mkdir(target, 0o700))
		} else {
			require.NoError(t, os.WriteFile(target, []byte("# secret\n"), 0o600))
		}
		require.NoError(t, os.Symlink(target, h.path("sotto/"+name)))
		require.NoError(t, os.Lchown(h.path("sotto/"+name), otherUID, otherUID))
	}
	_, address := person(t)
	h.run(0, 0, "group create team")
	h.run(0, 0, "contact add bob "+address)
	assert.Equal(t, []string{h.path("sotto/known_relays")}, filesOfRoot(t, h.home), "it is a copy of root's file")
	require.NoError(t, filepath.Walk(secrets, func(path string, info fs.FileInfo, err error) error {
		assert.Zero(t, info.Sys().(*syscall.Stat_t).Uid, path)
		return err
	}))
}

func TestStateThatAnEarlierReleaseLeftToRoot(t *testing.T) {
	t.Parallel()
	h := newHousehold(t)
	h.run(otherUID, 0, "group create team")
	require.NoError(t, exec.Command("chown", "-R", "0", h.path("sotto/identity.state")).Run())
	h.run(otherUID, 0, "post team -m alert")
	_, advice, found := strings.Cut(h.run(otherUID, 1, "read team"), "take it back with sudo ")
	require.True(t, found)
	words := strings.Fields(advice)
	require.NoError(t, exec.Command(words[0], words[1:]...).Run())
	assert.Contains(t, h.run(otherUID, 0, "read team"), "alert")
}

func TestReadOnlyHome(t *testing.T) {
	t.Parallel()
	h := newHousehold(t)
	h.run(otherUID, 0, "group create team")
	if err := syscall.Mount(h.home, h.home, "", syscall.MS_BIND, ""); err != nil {
		t.Skipf("needs the right to mount: %v", err)
	}
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(h.home, syscall.MNT_DETACH)) })
	remount := func(flags uintptr) {
		require.NoError(t, syscall.Mount("", h.home, "", syscall.MS_BIND|syscall.MS_REMOUNT|flags, ""))
	}
	remount(syscall.MS_RDONLY)
	assert.Equal(t, "team: messages stored: 1\n", h.run(otherUID, 0, "post team -m alert --as unit"))
	assert.Contains(t, h.run(otherUID, 0, "read team --last 1"), `"unit": alert`)
	assert.Regexp(t, "read-only.*ReadWritePaths=", h.run(otherUID, 1, "read team"))

	remount(0)
	require.NoError(t, os.Remove(h.path("sotto/known_relays")))
	remount(syscall.MS_RDONLY)
	assert.Equal(t, "team: messages stored: 1\n", h.run(otherUID, 0, "post team -m alert"), "the group's record has the key")
	remount(0)
	require.NoError(t, os.RemoveAll(h.path("sotto/identity.state")))
	remount(syscall.MS_RDONLY)
	assert.Regexp(t, "key is not checked.*--relay-key.*\nteam: messages stored: 1\n", h.run(otherUID, 0, "post team -m alert"))
}
