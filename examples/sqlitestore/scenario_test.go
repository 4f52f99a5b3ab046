// This test uses a package that is internal to sotto. The tag keeps it out of the build of a copy.

//go:build checkout

package sqlitestore

import (
	"testing"

	"github.com/sotto-relay/sotto/internal/test/scenario"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestScenario(t *testing.T) {
	dir := t.TempDir()
	scenario.Run(t, scenario.Store{Open: func(t *testing.T) (node.Store, func() error) {
		db := open(t, dir, nil)
		return db, db.Close
	}})
}
