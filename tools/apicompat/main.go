// Command apicompat checks that a module's API differs from a release's only by the intended breaks.
//
// Usage: apicompat RELEASED CURRENT, where both are directories with the source of the module.
// It reads tools/breaks.txt, which explains its own format, and CHANGELOG.md in CURRENT.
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
	list, err := os.ReadFile(filepath.Join(os.Args[2], "tools", "breaks.txt"))
	if err != nil {
		log.Fatal(err)
	}
	changelog, err := os.ReadFile(filepath.Join(os.Args[2], "CHANGELOG.md"))
	if err != nil {
		log.Fatal(err)
	}
	if report := check(findBreaks(released, current), string(list), string(changelog)); report != "" {
		log.Fatal(report)
	}
}

// load returns the public packages in a directory, by their paths within the module.
func load(dir string) (map[string]*types.Package, error) {
	config := &packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes | packages.NeedModule}
	loaded, err := packages.Load(config, "./...")
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, fmt.Errorf("the module in %s does not compile", dir)
	}
	pkgs := make(map[string]*types.Package)
	for _, p := range loaded {
		if !strings.Contains(p.PkgPath+"/", "/internal/") {
			pkgs[strings.TrimPrefix(p.PkgPath, p.Module.Path+"/")] = p.Types
		}
	}
	if len(pkgs) == 0 {
		return nil, fmt.Errorf("%s contains no public packages", dir)
	}
	return pkgs, nil
}

// findBreaks returns the incompatible changes.
func findBreaks(released, current map[string]*types.Package) (breaks []string) {
	for _, path := range slices.Sorted(maps.Keys(released)) {
		pkg := current[path]
		if pkg == nil {
			breaks = append(breaks, path+": removed")
			continue
		}
		for _, c := range apidiff.Changes(released[path], pkg).Changes {
			if !c.Compatible {
				breaks = append(breaks, path+": "+c.Message)
			}
		}
	}
	return breaks
}
