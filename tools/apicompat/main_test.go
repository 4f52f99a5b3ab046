package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

type module map[string]*types.Package

func (m module) Import(path string) (*types.Package, error) { return m[path], nil }

func (m module) add(t *testing.T, source string) *types.Package {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	path := file.Name.Name
	if m[path], err = (&types.Config{Importer: m}).Check(path, fset, []*ast.File{file}, nil); err != nil {
		t.Fatal(err)
	}
	return m[path]
}

func TestMovedTypesAreStillCompared(t *testing.T) {
	for moved, want := range map[string]string{
		"type T struct{ A, B int }; func (T) M() {}": "",
		"type T struct{ B int }; func (T) M() {}":    "p: T.A: removed",
		"type T struct{ A int }":                     "p: T.M: removed",
	} {
		old := module{}.add(t, "package p; type T struct{ A int }; func (T) M() {}; func F(T) {}")
		current := module{}
		current.add(t, "package q; "+moved)
		current.add(t, `package p; import "q"; type T = q.T; func F(T) {}`)
		got := strings.Join(incompatibleChanges(module{"p": old}, current), "\n")
		if strings.ReplaceAll(got, "q.", "") != want {
			t.Errorf("%s: got %q, want %q", moved, got, want)
		}
	}
}

// loadFiles loads a module that consists of the given files.
func loadFiles(t *testing.T, sources map[string]string) (module, error) {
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
	want := []string{"m/kept: F: removed", "m/lost: removed"}
	if got := incompatibleChanges(released, current); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Any API would be compatible with such a release.
func TestEmptyReleaseIsAnError(t *testing.T) {
	if _, err := loadFiles(t, nil); err == nil {
		t.Error("a module without packages was accepted")
	}
}
