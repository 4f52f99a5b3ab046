package repo

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const isSuite = "a conformance suite, which takes the *testing.T that an Example lacks"

// withoutExample lists the public packages that need no Example, with the reason.
var withoutExample = map[string]string{
	"blob/blobtest":           isSuite,
	"cluster/clustertest":     isSuite,
	"inbox/inboxtest":         isSuite,
	"transport/transporttest": isSuite,
	"cluster":                 "only interfaces; cluster/postgres shows their use",
	"transport":               "only interfaces; transport/pipe and transport/ws show their use",
	"relay/msg":               "applications use its types through the aliases in package relay",
}

func TestPublicPackagesHaveAnExample(t *testing.T) {
	t.Parallel()
	notPublic := regexp.MustCompile(`^(cmd|examples)/|(^|/)internal(/|$)`)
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
