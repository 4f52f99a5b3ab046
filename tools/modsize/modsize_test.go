// Package modsize checks the size of the zip that "go get" downloads.
package modsize

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

const maxBytes = 6_500_000

func TestZipIsSmall(t *testing.T) {
	t.Chdir("../..")
	tracked, err := exec.Command("git", "ls-files", "-z").Output()
	if err != nil {
		t.Fatalf("git ls-files: %v", err)
	}
	var files []zip.File
	for path := range strings.SplitSeq(strings.TrimSuffix(string(tracked), "\x00"), "\x00") {
		files = append(files, file(path))
	}
	// The version is part of each file's name, so a pseudo-version makes a larger zip than a tag does.
	version := module.Version{Path: "github.com/sotto-relay/sotto", Version: "v0.0.0-20260101000000-0123456789ab"}
	var archive bytes.Buffer
	if err := zip.Create(&archive, version, files); err != nil {
		t.Fatal(err)
	}
	t.Logf("the module's zip has %d bytes", archive.Len())
	if archive.Len() > maxBytes {
		t.Errorf("the limit is %d bytes; put large fixtures into a folder with a go.mod, which the zip omits", maxBytes)
	}
}

type file string

func (f file) Path() string                 { return string(f) }
func (f file) Lstat() (os.FileInfo, error)  { return os.Lstat(string(f)) }
func (f file) Open() (io.ReadCloser, error) { return os.Open(string(f)) }
