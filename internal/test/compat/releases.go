package compat

import (
	"archive/zip"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// First and Latest are the commits of the first and the latest release.
const (
	First  = "6ba59dc"
	Latest = "68a70bdd"
)

// Commits lists the releases, oldest first.
var Commits = []string{First, "fc6eaa5", "a673ede", "b8e068f6", "d6342203", "fa4b8bfe", "0536fc56", Latest}

// WithLogs lists the releases that have hosted groups and their logs.
var WithLogs = Commits[2:]

// WithFiles lists the releases that support stored files, invitation links, pushes, resumed transfers and the command
// sotto group.
var WithFiles = Commits[3:]

// WithDevices lists the releases that have the shared client store, standby sessions, lasting cards, records, guests
// and pushes for several devices, and WithoutDevices the earlier ones.
var WithDevices, WithoutDevices = Commits[4:], Commits[:4]

// WithMoves lists the releases that have signed moves, deadlines, batches, read-only groups and uploaders of files.
var WithMoves = Commits[5:]

// WithEnds lists the releases that mark the rosters of ended groups, and whose clients record which members a move
// has taken along.
var WithEnds = Commits[6:]

// WithPools lists the releases that have pools, envelopes, letter keys, former cards, the IDs of retained values, and
// relays' keys in a client's store. Their stores keep data for 100 years.
var WithPools = Commits[7:]

// Unpack returns a directory with a copy of what tools/baseline has recorded for a release.
func Unpack(t *testing.T, commit string) string { return unpackFolder(t, commit, ".") }

// unpackFolder is like Unpack, but copies only the contents of one folder.
func unpackFolder(t *testing.T, commit, folder string) string {
	// Tests run in the directory of their package, which is this one or a sibling.
	releases := filepath.Join("..", "compat", "testdata", "releases")
	if _, err := os.Stat(releases); os.IsNotExist(err) && os.Getenv("SOTTO_REQUIRE_TOOLS") == "" {
		t.Skip("the downloaded module does not contain the stores of the releases; use a Git clone")
	}
	archive, err := zip.OpenReader(filepath.Join(releases, commit+".zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	contents, err := fs.Sub(archive, folder)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, contents); err != nil {
		t.Fatal(err)
	}
	return dir
}

var enabled = flag.Bool("release", false, "build the released programs from the Git history and test against them")

// Program returns the path of the latest release's program, for tests of an upgrade in which it meets the current code.
// It skips the test unless the flag -release is set.
func Program(t *testing.T) string { return build(t, Latest) }

// All runs test as a subtest for each of the commits, with the path of that release's program. It is for tests in which the
// release writes and stops, and the current code then opens its data. The subtests are skipped unless the flag -release is set.
func All(t *testing.T, commits []string, test func(t *testing.T, program string)) {
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) { test(t, build(t, commit)) })
	}
}

// building keeps parallel tests from compiling the same release at once.
var building sync.Mutex

// build builds a commit's cmd/sotto, and returns the program's path. Since a commit never changes, the program is kept
// in the user's cache directory, where other test processes may be building it too.
func build(t *testing.T, commit string) string {
	if !*enabled {
		t.Skip("needs -release")
	}
	building.Lock()
	defer building.Unlock()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(cache, "sotto-releases", commit)
	if _, err := os.Stat(program); err == nil {
		return program
	}
	if out, err := exec.Command("git", "cat-file", "-t", commit).CombinedOutput(); err != nil {
		t.Fatalf("commit %s is missing; use a Git clone with its history (git fetch --unshallow): %v: %s", commit, err, out)
	}
	const script = `git -C "$(git rev-parse --show-toplevel)" archive "$1" | tar -x -C "$2" &&
		go build -C "$2" -buildvcs=false -ldflags=-w -o "$3.$$" ./cmd/sotto && mv "$3.$$" "$3"`
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", commit, t.TempDir(), program).CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v: %s", commit, err, out)
	}
	return program
}
