//go:build long || medium

package repo

import (
	"go/build"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

const isSuite = "a conformance suite, which takes the *testing.T that an Example lacks"

// withoutExample lists the public packages that need no Example, with the reason.
var withoutExample = map[string]string{
	"blob/blobtest":           isSuite,
	"cluster/clustertest":     isSuite,
	"inbox/inboxtest":         isSuite,
	"transport/transporttest": isSuite,
	"cluster":                 "only interfaces; cluster/postgres shows their use",
	"relay/msg":               "applications use its types through the aliases in package relay",
}

func TestPublicPackagesHaveAnExample(t *testing.T) {
	t.Parallel()
	ours, _ := list(t)
	for name := range ours {
		if notPublic.MatchString(name) {
			continue
		}
		if _, isExcepted := withoutExample[name]; isExcepted {
			assert.False(t, hasExample(t, name), "%s has an Example; remove it from withoutExample", name)
		} else {
			assert.True(t, hasExample(t, name), "%s has no Example; write one, or give the reason in withoutExample", name)
		}
	}
	for name := range withoutExample {
		assert.NotNil(t, ours[name], "withoutExample lists %s, which is no package", name)
	}
}

var exampleFunc = regexp.MustCompile(`(?m)^func Example\w*\(\)`)

func hasExample(t *testing.T, dir string) bool {
	paths, err := filepath.Glob(filepath.Join(root, dir, "*_test.go"))
	require.NoError(t, err)
	for _, path := range paths {
		source, err := os.ReadFile(path)
		require.NoError(t, err)
		if exampleFunc.Match(source) {
			return true
		}
	}
	return false
}

// examples returns the folders in examples that hold a Go package, such as "chat" and "quickstart/login".
func examples(t *testing.T) []string {
	names := []string{"sqlitestore"} // a module of its own
	ours, _ := list(t)
	for name := range ours {
		if name, ok := strings.CutPrefix(name, "examples/"); ok {
			names = append(names, name)
		}
	}
	require.Contains(t, names, "chat")
	return names
}

func TestIndexListsEveryExample(t *testing.T) {
	t.Parallel()
	index, err := os.ReadFile(root + "/examples/README.md")
	require.NoError(t, err)
	var listed []string
	for _, row := range regexp.MustCompile(`(?m)^\| \[.*?\]\((.*?)\)`).FindAllStringSubmatch(string(index), -1) {
		listed = append(listed, row[1])
	}
	assert.ElementsMatch(t, examples(t), listed, "the rows of examples/README.md")
}

func TestExamplesImportNothingInternal(t *testing.T) {
	t.Parallel()
	withLongTests := build.Default
	withLongTests.BuildTags = []string{"long"}
	for _, name := range examples(t) {
		p, err := withLongTests.ImportDir(filepath.Join(root, "examples", name), 0)
		require.NoError(t, err)
		for _, path := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			assert.NotContains(t, path, "/internal/", "a copy of examples/%s would not compile", name)
		}
	}
}

// The other module has sotto's requirements, so it needs no network. That leaves out sqlitestore, which has more.
func TestExamplesBuildInAnotherModule(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	checkout, err := filepath.Abs(root)
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(root+"/examples")))
	for _, name := range []string{"go.mod", "go.sum"} {
		content, err := os.ReadFile(filepath.Join(root, name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	goCommand := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GOWORK="+filepath.Join(dir, "go.work"))
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "go %s:\n%s", strings.Join(args, " "), out)
	}
	goCommand("mod", "edit", "-module=example.com/app", "go.mod")
	goCommand("work", "init", ".", checkout) // with a replace directive, the whole library would be compiled again
	// This compiles each package and its tests, without the time that linking would take.
	goCommand("list", "-export", "-test", "-tags=long", "./...")
}

func TestPythonInTheSpecIsFromTheExample(t *testing.T) {
	t.Parallel()
	client, err := os.ReadFile(root + "/examples/python/secure_relay_client.py")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?ms)^```python\n(.*?)^```$").FindAllStringSubmatch(pages(t)["docs/spec/json-client.md"], -1)
	require.NotEmpty(t, blocks)
	for _, block := range blocks {
		assert.True(t, strings.Contains(string(client), block[1]), "secure_relay_client.py does not have\n%s", block[1])
	}
}
