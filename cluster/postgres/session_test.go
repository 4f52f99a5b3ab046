package postgres

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
)

func TestWriteOfUnknownNodeFailsSession(t *testing.T) {
	db := openDB(t, Options{})
	s, err := db.newSession(7)
	require.NoError(t, err)
	require.NoError(t, db.install(s))
	err = s.send(s.newWrite())
	require.ErrorIs(t, err, cluster.ErrUnavailable)
	require.ErrorContains(t, err, "node 7 has been evicted")
	require.Equal(t, err, s.err())
}
