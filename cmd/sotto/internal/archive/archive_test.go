//go:build long || medium

package archive

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestPatterns(t *testing.T) {
	t.Chdir(t.TempDir())
	abs, _ := filepath.Abs("top/docs/old")
	for pattern, want := range map[string]string{
		"*.tmp": "a.tmp docs/b.tmp", "**/*.tmp": "a.tmp docs/b.tmp", "/*.tmp": "a.tmp", "./*.tmp": "a.tmp", "[!a].tmp": "docs/b.tmp",
		"old": "old docs/old/", "old/": "docs/old/", "docs/old": "docs/old/", "top/old": "old", "./top/old": "old", abs: "docs/old/",
		"docs/**": "docs/b.tmp docs/old/", "[id]": "[id]", "ld": "",
	} {
		p, err := ParsePatterns([]string{pattern})
		require.NoError(t, err, pattern)
		var matched []string
		for _, name := range strings.Fields("a.tmp old [id] docs/ docs/b.tmp docs/old/") {
			path, isFolder := strings.CutSuffix(name, "/")
			if p.Match(filepath.Join("top", path), "renamed/"+path, isFolder) {
				matched = append(matched, name)
			}
		}
		assert.Equal(t, want, strings.Join(matched, " "), pattern)
		assert.Equal(t, want == "", len(p.Unused()) == 1, pattern)
	}
	hidden, err := ParsePatterns([]string{".*", "./.*"})
	require.NoError(t, err)
	assert.False(t, hidden.Match(".", "", true) || hidden.Match("..", "", true), "these are not hidden names")
	for _, pattern := range []string{"[", "a/**/b", ".", "/"} {
		_, err := ParsePatterns([]string{pattern})
		assert.ErrorContains(t, err, "invalid pattern", pattern)
	}
}

// A changingSink calls change when the first block arrives.
type changingSink struct {
	Sink
	change  func()
	dropped int
}

func (s *changingSink) Write(block []byte) error {
	if s.change != nil {
		s.change()
		s.change = nil
	}
	return s.Sink.Write(block)
}

func (s *changingSink) EndFile(whole bool) error {
	if !whole {
		s.dropped++
	}
	return s.Sink.EndFile(whole)
}

func TestFileThatChangesWhileItIsReadIsDropped(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for name, c := range map[string]struct {
		change func() error
		want   error
	}{
		"rewritten": {func() error { return os.Chtimes(path, time.Time{}, time.Unix(1, 0)) }, errChanged},
		"shrunk":    {func() error { return os.Truncate(path, 1) }, errChanged},
		"appended":  {func() error { return os.Truncate(path, 3*BlockSize) }, ErrAppended},
	} {
		require.NoError(t, os.WriteFile(path, bytes.Repeat([]byte{1}, 2*BlockSize), 0o600))
		var reasons []error
		p := Packer{LeftOut: func(_ string, why error) error { reasons = append(reasons, why); return nil }}
		tar := NewTarWriter(io.Discard)
		sink := &changingSink{Sink: tar, change: func() { require.NoError(t, c.change()) }}
		require.NoError(t, p.Pack(sink, path, "file", nil), name)
		assert.Equal(t, []error{c.want}, reasons, name)
		assert.Equal(t, 1, sink.dropped, name)
		assert.NoError(t, tar.Close(), name)
	}
}

func TestFolderThatGoesAwayFailsInsteadOfEndingEarly(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "top")
	require.NoError(t, os.CopyFS(dir, fstest.MapFS{"a": {Data: []byte{1}}, "b": {}}))
	p := Packer{LeftOut: func(string, error) error { return nil }}
	sink := &changingSink{Sink: NewTarWriter(io.Discard), change: func() { require.NoError(t, os.Rename(dir, dir+"2")) }}
	assert.ErrorContains(t, p.Pack(sink, dir, "top", nil), "top was moved or removed")
}

func TestEntryThatAppearsDuringItsFolderIsReported(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "b"), []byte{1}, 0o600))
	require.NoError(t, os.Chtimes(dir, time.Time{}, time.Unix(1, 0)))
	got := make(map[string]error)
	p := Packer{Recheck: true, LeftOut: func(path string, why error) error { got[path] = why; return nil }}
	sink := &changingSink{Sink: NewTarWriter(io.Discard), change: func() { require.NoError(t, os.Mkdir(filepath.Join(dir, "a"), 0o700)) }}
	require.NoError(t, p.Pack(sink, dir, "top", nil))
	assert.Equal(t, map[string]error{"top/a": errAppeared}, got)
}

func TestFilesWithoutATrueSizeAreLeftOut(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc and /sys")
	}
	for _, path := range []string{"/proc/self/status", "/sys/devices/system/cpu/online"} {
		p := Packer{LeftOut: func(_ string, why error) error { return why }}
		assert.ErrorIs(t, p.Pack(NewTarWriter(io.Discard), path, "file", nil), errNoSize, path)
	}
	p := Packer{LeftOut: func(_ string, why error) error { return why }}
	assert.ErrorContains(t, p.Pack(NewTarWriter(io.Discard), "/proc/self/mem", "file", nil), "cannot be read", "it claims to be empty")
}

func TestListedFileThatBecomesSpecialIsMissing(t *testing.T) {
	p := Packer{LeftOut: func(_ string, why error) error { return why }}
	assert.ErrorIs(t, p.pack(nil, "socket", "top/socket", 0, &Listing{kind: File}), errReplaced)
	assert.ErrorIs(t, p.pack(nil, "socket", "top/socket", 0, &Listing{}), ErrSpecial)
}

func TestIrregularEntriesOfWindows(t *testing.T) {
	dir := t.TempDir()
	junction, placeholder := filepath.Join(dir, "junction"), filepath.Join(dir, "placeholder")
	testenv.Symlink(t, dir, junction)
	require.NoError(t, os.WriteFile(placeholder, nil, 0o600))
	assert.Equal(t, Link, TypeOf(junction, fs.ModeIrregular))
	assert.Equal(t, File, TypeOf(placeholder, fs.ModeIrregular))
	assert.Equal(t, Folder, TypeOf(dir, fs.ModeDir|fs.ModeIrregular))
}

func TestNamesGetPlainerUntilOneIsAccepted(t *testing.T) {
	long := strings.Repeat("文", 200) + ".txt"
	for _, c := range []struct {
		name    string
		refuses func(string) error
		want    string
	}{
		{"a:b", func(s string) error { return errorIf(strings.Contains(s, ":"), syscall.ENOENT) }, "^a_b$"},
		{"README", func(s string) error { return errorIf(strings.EqualFold(s, "readme"), fs.ErrExist) }, `^README \(2\)$`},
		{"\xff.txt", func(s string) error { return errorIf(!utf8.ValidString(s), syscall.EILSEQ) }, "^\ufffd.txt$"},
		{long, func(s string) error { return errorIf(len(s) > 255, syscall.ENAMETOOLONG) }, "^文{83}.txt$"},
		{long, func(s string) error { return errorIf(len(s) > 143, syscall.ENAMETOOLONG) }, "^文{42}.txt$"},
		{long, func(s string) error { return errorIf(s[0] > 127, syscall.EINVAL) }, "^[0-9a-f]{16}.txt$"},
	} {
		got, err := createUnderAnyName(c.name, c.refuses)
		require.NoError(t, err, c.name)
		assert.Regexp(t, c.want, got)
	}
	_, err := createUnderAnyName("a", func(string) error { return syscall.EIO })
	assert.ErrorIs(t, err, syscall.EIO)
}

func errorIf(condition bool, err error) error {
	if condition {
		return err
	}
	return nil
}

func TestLeftovers(t *testing.T) {
	dir := t.TempDir()
	target, err := OpenTarget(dir)
	require.NoError(t, err)
	defer target.Close()
	begin := func(names ...[]byte) *Stage {
		s, err := target.NewStage()
		require.NoError(t, err)
		_, err = s.Begin(names, 1, nil)
		require.NoError(t, err)
		return s
	}
	a, b := []byte("a"), []byte("b")
	running, abandoned, other, empty, later, s := begin(a), begin(b, a), begin(b), begin(), begin(a), begin()
	for _, s := range []*Stage{abandoned, other, empty, later} {
		s.Leave()
	}
	require.NoError(t, os.WriteFile(filepath.Join(later.Path(), indexFile), []byte(`{"version":2,"names":["YQ=="]}`), 0o600))
	if foreign := begin(a); os.Chown(foreign.Path(), os.Getuid()+1, -1) == nil {
		foreign.Leave()
	} else {
		require.NoError(t, foreign.Remove())
	}

	got := make(map[string][3]bool)
	for _, l := range s.Leftovers([][]byte{a}) {
		got[l.Path] = [3]bool{l.Matches, l.InUse, l.CanResume()}
		l.Release()
	}
	assert.Equal(t, map[string][3]bool{running.Path(): {true, true, false}, abandoned.Path(): {true, false, true}, other.Path(): {}, later.Path(): {}}, got)
	assert.NoDirExists(t, empty.Path())
	running.Leave()
	s.Leave()
}

// A received folder can contain anything, and can be the target of a later transfer.
func TestLockOfALeftoverIsNotALink(t *testing.T) {
	dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside")
	fake := filepath.Join(dir, stagePrefix+"X")
	require.NoError(t, os.Mkdir(fake, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(fake, indexFile), []byte(`{"version":1,"names":["YQ=="]}`), 0o600))
	require.NoError(t, os.Symlink(outside, filepath.Join(fake, lockFile)))
	target, err := OpenTarget(dir)
	require.NoError(t, err)
	defer target.Close()
	s, err := target.NewStage()
	require.NoError(t, err)
	defer s.Leave()
	assert.Len(t, s.Leftovers(nil), 1)
	assert.NoFileExists(t, outside)
}

func TestItemCannotPassForAStage(t *testing.T) {
	target, err := OpenTarget(t.TempDir())
	require.NoError(t, err)
	defer target.Close()
	s, err := target.NewStage()
	require.NoError(t, err)
	tree, err := s.Begin(nil, 1, nil)
	require.NoError(t, err)
	require.NoError(t, tree.Add(&Entry{Path: stagePrefix + "X", Type: Folder, Perm: 0o700}))
	saved, err := s.Commit(func() error { return nil })
	require.NoError(t, err)
	assert.False(t, strings.HasPrefix(filepath.Base(saved[0].Path), stagePrefix))
	require.NoError(t, s.Remove())
}
