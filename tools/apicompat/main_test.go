package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"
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
		got := strings.Join(incompatibleChanges([]*types.Package{old}, current), "\n")
		if strings.ReplaceAll(got, "q.", "") != want {
			t.Errorf("%s: got %q, want %q", moved, got, want)
		}
	}
}
