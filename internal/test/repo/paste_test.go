//go:build long || medium

package repo

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// An example is a block of Go, with the imports that the text since the previous block asks for.
type example struct {
	code    string
	imports []string
}

var (
	importList = regexp.MustCompile("[Ii]mport(?:(?:,|\\s+and)?\\s+`[^`]+`)+")
	quoted     = regexp.MustCompile("`([^`]+)`")
)

func examplesOf(page string) (all []example) {
	prose := fenced.Split(page, -1)
	for i, block := range fenced.FindAllStringSubmatch(page, -1) {
		e := example{code: block[1]}
		for _, path := range quoted.FindAllStringSubmatch(importList.FindString(prose[i]), -1) {
			e.imports = append(e.imports, path[1])
		}
		all = append(all, e)
	}
	return all
}

// paste does what the client guide tells its reader to do.
func paste(t *testing.T, program string, examples ...example) string {
	start := strings.Index(program, "\nfunc main() {\n")
	require.Positive(t, start)
	end := start + strings.Index(program[start:], "\n}\n") + 1
	var code string
	var imports []string
	for _, e := range examples {
		if strings.HasPrefix(e.code, "\t") {
			code += e.code
		} else {
			program += e.code // a declaration
		}
		for _, path := range e.imports {
			imports = append(imports, fmt.Sprintf("\t%q\n", path))
		}
	}
	slices.Sort(imports)
	return strings.Replace(program[:end]+code+program[end:], "import (\n", "import (\n"+strings.Join(slices.Compact(imports), ""), 1)
}

// TestPastedExamples compiles the client guide's first program with each later example, and with all those of one page.
// examples/quickstart/letters runs them.
func TestPastedExamples(t *testing.T) {
	t.Parallel()
	all := pages(t)
	guide := examplesOf(all["docs/client.md"])
	first := guide[0].code
	later := map[string][]example{"client": guide[1:]}
	for _, page := range []string{"groups", "logs", "channels"} {
		later[page] = examplesOf(all["docs/"+page+".md"])
	}
	programs := make(map[string]string)
	for page, examples := range later {
		require.NotEmpty(t, examples, page)
		programs[page+"_all"] = paste(t, first, examples...)
		for i, e := range examples {
			programs[fmt.Sprint(page, "_", i+1)] = paste(t, first, e)
		}
	}

	// The overlay puts them into this module without writing to it, and "go list -export" does not link them.
	module, err := filepath.Abs(root)
	require.NoError(t, err)
	dir, replace := t.TempDir(), make(map[string]string)
	overlay := filepath.Join(dir, "overlay.json")
	compile := exec.Command("go", "list", "-export", "-overlay", overlay)
	compile.Dir = module
	for name, program := range programs {
		file := filepath.Join(dir, name+".go")
		require.NoError(t, os.WriteFile(file, []byte(program), 0o600))
		replace[filepath.Join(module, "pasted", name, "main.go")] = file
		compile.Args = append(compile.Args, "./pasted/"+name)
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, list, 0o600))
	out, err := compile.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
