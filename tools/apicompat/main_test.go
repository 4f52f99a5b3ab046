package main

import (
	"go/types"
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

// loadFiles loads a module that consists of the given files.
func loadFiles(t *testing.T, sources map[string]string) (map[string]*types.Package, error) {
	files := fstest.MapFS{"go.mod": {Data: []byte("module m\n")}}
	for name, source := range sources {
		files[name] = &fstest.MapFile{Data: []byte(source)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return load(dir)
}

func TestOnlyPublicPackagesAreCompared(t *testing.T) {
	released, err := loadFiles(t, map[string]string{
		"kept/a.go":          "package kept; func F() {}",
		"kept/internal/a.go": "package internal; func F() {}",
		"lost/a.go":          "package lost",
	})
	if err != nil {
		t.Fatal(err)
	}
	current, err := loadFiles(t, map[string]string{"kept/a.go": "package kept; func G() {}"})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"kept: F: removed", "lost: removed"}
	if got := findBreaks(released, current); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Any API would be compatible with such a release.
func TestEmptyReleaseIsAnError(t *testing.T) {
	if _, err := loadFiles(t, nil); err == nil {
		t.Error("a module without packages was accepted")
	}
}
