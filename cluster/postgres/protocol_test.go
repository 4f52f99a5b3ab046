package postgres

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

func TestNodeWaitsForOlderNodesAndThenBarsThem(t *testing.T) {
	c := newTestCluster(t)
	db := openURL(t, c.server.URL(), Options{Schema: c.schema})
	const joinAsOlder = `INSERT INTO nodes (id, name, expires) VALUES (1000, 'old', now() + '1 hour')`
	c.sql(`DROP TRIGGER protocol ON nodes; ` + joinAsOlder)
	running := c.begin(`SELECT`)
	_, err := running.Exec(t.Context(), `SELECT pg_advisory_xact_lock($1)`, db.nodeLock(1000))
	require.NoError(t, err)

	_, err = db.Join(t.Context())
	require.ErrorContains(t, err, `the nodes ["old"] are too old to run beside this one`)
	assert.Equal(t, "old", c.sql(`SELECT name FROM nodes`))

	require.NoError(t, running.Rollback(t.Context())) // the node is killed, and leaves its row behind
	c.expectAlive(c.rejoin(db))
	c.expectAlive(c.join())
	_, err = c.begin(`SELECT`).Exec(t.Context(), joinAsOlder)
	assert.ErrorContains(t, err, "this node is too old for its cluster; upgrade it")
}

func TestNodeCannotJoinANewerCluster(t *testing.T) {
	c := newTestCluster(t)
	db := openURL(t, c.server.URL(), Options{Schema: c.schema})
	c.sql(`CREATE OR REPLACE TRIGGER protocol BEFORE INSERT ON nodes FOR EACH ROW EXECUTE FUNCTION check_protocol(%d)`,
		protocol.Number+1)
	_, err := db.Join(t.Context())
	assert.ErrorContains(t, err, "this node is too old for its cluster; upgrade it")
}
