// Findtests lists the tests that use something of another package. With it, .ci/run finds those that do something else under the
// race detector, and tools/search finds the seeded ones.
//
// Usage:
//
//	findtests PACKAGE.NAME[,PACKAGE.NAME...] DIR...
//
// It prints a line "DIR TEST" for each test, fuzz target and example that can reach one of the names within its package.
// It matches declarations by name alone, so it may list too many.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// detector also counts as used by all tests of a package in which a file has the build constraint "race".
const detector = "race.Enabled"

var (
	testName       = regexp.MustCompile(`^(Test|Fuzz|Example)`)
	raceConstraint = regexp.MustCompile(`(?m)^//go:build .*\brace\b`)
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: findtests PACKAGE.NAME[,PACKAGE.NAME...] DIR...")
	}
	for _, dir := range os.Args[2:] {
		tests, err := testsUsing(dir, strings.Split(os.Args[1], ",")...)
		if err != nil {
			log.Fatalf("findtests: %v", err)
		}
		for _, test := range tests {
			fmt.Println(dir, test)
		}
	}
}

// testsUsing returns the sorted names of the tests in dir that depend on one of the qualified names.
func testsUsing(dir string, names ...string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	g := graph{users: make(map[string][]string), tests: make(map[string]bool)}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".go" {
			continue
		}
		if err := g.addFile(filepath.Join(dir, entry.Name())); err != nil {
			return nil, err
		}
	}

	reached := make(map[string]bool)
	for _, name := range names {
		g.mark(name, reached)
	}
	if !reached["init"] && !reached["TestMain"] {
		maps.DeleteFunc(g.tests, func(name string, _ bool) bool { return !reached[name] })
	}
	return slices.Sorted(maps.Keys(g.tests)), nil
}

// A graph describes the top-level declarations of a package.
type graph struct {
	users map[string][]string // from a name to the declarations that mention it
	tests map[string]bool
}

func (g graph) addFile(path string) error {
	source, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	if raceConstraint.Match(source) { // all tests differ
		g.users[detector] = append(g.users[detector], "init")
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch declaration := node.(type) {
		case *ast.FuncDecl:
			name := declaration.Name.Name
			g.addUses(name, declaration)
			if declaration.Recv == nil && name != "TestMain" && testName.MatchString(name) {
				g.tests[name] = true
			}
			return false
		case *ast.ValueSpec:
			for _, name := range declaration.Names {
				g.addUses(name.Name, declaration)
			}
			return false
		}
		return true
	})
	return nil
}

func (g graph) addUses(user string, declaration ast.Node) {
	for node := range ast.Preorder(declaration) {
		switch node := node.(type) {
		case *ast.Ident:
			g.users[node.Name] = append(g.users[node.Name], user)
		case *ast.SelectorExpr:
			if x, ok := node.X.(*ast.Ident); ok {
				qualified := x.Name + "." + node.Sel.Name
				g.users[qualified] = append(g.users[qualified], user)
			}
		}
	}
}

// mark adds a name to marked, with all declarations that depend on it.
func (g graph) mark(name string, marked map[string]bool) {
	if marked[name] {
		return
	}
	marked[name] = true
	for _, user := range g.users[name] {
		g.mark(user, marked)
	}
}
