//go:build (long || medium) && unix

package chaos

import (
	"testing"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

func runTests(m *testing.M) { servetest.Main(m) }

func TestDurableJobsSurviveKillsWithPostgres(t *testing.T) {
	testenv.Long(t)
	node := servetest.StartCluster(t, []string{pgtest.Shared(t).URL()}, "--cluster-lease", "2s", "--limits", "off")[0]
	survive(t, jobProgram{URL: node.URL(), Durable: true}, func() {
		node.Kill()
		node.Start()
	})
}
