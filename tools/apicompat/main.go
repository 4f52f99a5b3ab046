// Command apicompat lists the changes that make a module's API incompatible with a release.
//
// It is apidiff with one addition: a type may move to another package if it leaves an alias.
//
// Usage: apicompat RELEASE.zip DIRECTORY, where apidiff -m -w has written the archive.
package main

import (
	"archive/zip"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"log"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apicompat RELEASE.zip DIRECTORY")
	}
	released, err := readRelease(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	current, err := load(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	if changes := incompatibleChanges(released, current); len(changes) > 0 {
		log.Fatalf("incompatible with the API in %s:\n%s", os.Args[1], strings.Join(changes, "\n"))
	}
}

// readRelease returns the public packages in an archive.
func readRelease(name string) (pkgs []*types.Package, err error) {
	archive, err := zip.OpenReader(name)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	for _, file := range archive.File {
		path, ok := strings.CutSuffix(file.Name, ".x")
		if !ok || strings.Contains(path+"/", "/internal/") {
			continue
		}
		r, err := file.Open()
		if err != nil {
			return nil, err
		}
		pkg, err := gcexportdata.Read(r, token.NewFileSet(), make(map[string]*types.Package), path)
		if err = errors.Join(err, r.Close()); err != nil {
			return nil, fmt.Errorf("reading %s: %w", path, err)
		}
		pkgs = append(pkgs, pkg)
	}
	if len(pkgs) == 0 {
		return nil, fmt.Errorf("%s contains no packages", name)
	}
	return pkgs, nil
}

// load returns the packages in a directory by their paths.
func load(dir string) (map[string]*types.Package, error) {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, "./...")
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, errors.New("the module does not compile")
	}
	pkgs := make(map[string]*types.Package)
	for _, p := range loaded {
		pkgs[p.PkgPath] = p.Types
	}
	return pkgs, nil
}

func incompatibleChanges(released []*types.Package, current map[string]*types.Package) (changes []string) {
	for _, old := range released {
		if pkg := current[old.Path()]; pkg != nil {
			undoMoves(old, pkg)
		}
	}
	for _, old := range released {
		pkg := current[old.Path()]
		if pkg == nil {
			changes = append(changes, old.Path()+": removed")
			continue
		}
		for _, c := range apidiff.Changes(old, pkg).Changes {
			if !c.Compatible {
				changes = append(changes, old.Path()+": "+c.Message)
			}
		}
	}
	return changes
}

// undoMoves gives each type that has moved out of pkg its released package and name again. apidiff
// then compares its fields and methods, instead of reporting every use as a change.
func undoMoves(old, pkg *types.Package) {
	for _, name := range old.Scope().Names() {
		before, wasType := old.Scope().Lookup(name).(*types.TypeName)
		now, isType := pkg.Scope().Lookup(name).(*types.TypeName)
		if !wasType || !isType || before.IsAlias() || !now.IsAlias() {
			continue
		}
		if moved, ok := types.Unalias(now.Type()).(*types.Named); ok {
			*moved.Obj() = *types.NewTypeName(moved.Obj().Pos(), pkg, name, moved)
		}
	}
}
