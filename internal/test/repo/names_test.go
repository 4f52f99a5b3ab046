//go:build long || medium

package repo

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestTableOfNames checks that every name in docs/reference/names.md is declared in its language.
func TestTableOfNames(t *testing.T) {
	t.Parallel()
	languages := []map[string]bool{
		goNames(t, "crypto", "relay/client", "relay/client/dial", "relay/client/channel", "relay/client/history", "relay/client/files", "relay/client/push", "relay/client/chat"),
		sdkNames(t),
	}
	rows := regexp.MustCompile(`(?m)^\| .* \| (.*) \| (.*) \|$`).FindAllStringSubmatch(pages(t)["docs/reference/names.md"], -1)
	require.NotEmpty(t, rows)
	code := regexp.MustCompile("`(.*?)`")
	for _, row := range rows {
		for i, declared := range languages {
			for _, name := range code.FindAllStringSubmatch(row[i+1], -1) {
				assert.True(t, declared[name[1]], "%s is not declared", name[1])
			}
		}
	}
}

// goNames returns the exported names of packages, as package.Name and Type.Member.
func goNames(t *testing.T, dirs ...string) map[string]bool {
	names := make(map[string]bool)
	for _, dir := range dirs {
		paths, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
		require.NoError(t, err)
		var files []*ast.File
		positions := token.NewFileSet()
		for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
			file, err := parser.ParseFile(positions, path, nil, 0)
			require.NoError(t, err)
			files = append(files, file)
		}
		p, err := doc.NewFromFiles(positions, files, dir)
		require.NoError(t, err)
		for _, typ := range p.Types {
			names[p.Name+"."+typ.Name] = true
			p.Funcs = append(p.Funcs, typ.Funcs...)
			for _, method := range typ.Methods {
				names[typ.Name+"."+method.Name] = true
			}
			if s, ok := typ.Decl.Specs[0].(*ast.TypeSpec).Type.(*ast.StructType); ok {
				for _, field := range s.Fields.List {
					for _, name := range field.Names {
						names[typ.Name+"."+name.Name] = true
					}
				}
			}
		}
		for _, f := range p.Funcs {
			names[p.Name+"."+f.Name] = true
		}
		for _, v := range p.Vars {
			for _, name := range v.Names {
				names[p.Name+"."+name] = true
			}
		}
	}
	return names
}

// sdkNames returns what the SDK's files export, their members as Type.member, and the client's events.
func sdkNames(t *testing.T) map[string]bool {
	declaration := regexp.MustCompile(`(?ms)^export (?:async )?(?:class|interface|function) (\w+)(.*?)^}`)
	member := regexp.MustCompile(`(?m)^  (?:(?:static|async|get|readonly) )*(\w+)[(?:<]`)
	names := make(map[string]bool)
	require.NoError(t, filepath.WalkDir(root+"/sdk/js/src", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		source, err := os.ReadFile(path)
		for _, decl := range declaration.FindAllStringSubmatch(string(source), -1) {
			names[decl[1]] = true
			for _, m := range member.FindAllStringSubmatch(decl[2], -1) {
				names[strings.TrimPrefix(decl[1]+"."+m[1], "ClientEvents.")] = true
			}
		}
		return err
	}))
	return names
}
