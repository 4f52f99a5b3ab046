package sqlitestore

import (
	"testing"

	"github.com/sotto-relay/sotto/internal/test/scenario"
	"github.com/sotto-relay/sotto/relay/node"
)

// The scenario is internal to sotto, so leave this file out of a copy.
func TestScenario(t *testing.T) {
	dir := t.TempDir()
	scenario.Run(t, scenario.Store{Open: func(t *testing.T) (node.Store, func() error) {
		db := open(t, dir, nil)
		return db, db.Close
	}})
}
