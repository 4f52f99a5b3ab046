// Command apicompat lists the changes that make a module's API incompatible with a release.
//
// It is apidiff with one addition: a type may move to another package if it leaves an alias.
//
// Usage: apicompat RELEASED CURRENT, where both are directories with the source of the module.
package main

import (
	"fmt"
	"go/types"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apicompat RELEASED CURRENT")
	}
	released, err := load(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	current, err := load(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	if changes := incompatibleChanges(released, current); len(changes) > 0 {
		log.Fatalf("incompatible with the API of %s:\n%s", filepath.Base(os.Args[1]), strings.Join(changes, "\n"))
	}
}

// load returns the public packages in a directory by their paths.
func load(dir string) (map[string]*types.Package, error) {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, "./...")
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, fmt.Errorf("the module in %s does not compile", dir)
	}
	pkgs := make(map[string]*types.Package)
	for _, p := range loaded {
		if !strings.Contains(p.PkgPath+"/", "/internal/") {
			pkgs[p.PkgPath] = p.Types
		}
	}
	if len(pkgs) == 0 {
		return nil, fmt.Errorf("%s contains no public packages", dir)
	}
	return pkgs, nil
}

func incompatibleChanges(released, current map[string]*types.Package) (changes []string) {
	paths := slices.Sorted(maps.Keys(released))
	for _, path := range paths {
		if pkg := current[path]; pkg != nil {
			undoMoves(released[path], pkg)
		}
	}
	for _, path := range paths {
		pkg := current[path]
		if pkg == nil {
			changes = append(changes, path+": removed")
			continue
		}
		for _, c := range apidiff.Changes(released[path], pkg).Changes {
			if !c.Compatible {
				changes = append(changes, path+": "+c.Message)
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
