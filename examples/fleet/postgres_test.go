// This test uses a package that is internal to sotto. The tag keeps it out of the build of a copy.

//go:build checkout

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

func TestReplicasOnPostgres(t *testing.T) {
	server := pgtest.New(t, nil)
	t.Chdir(t.TempDir())
	crash := func() {
		server.Crash(t)
		time.Sleep(time.Second)
		server.Start(t)
	}
	var out strings.Builder
	require.NoError(t, run(t.Context(), &out, options{devices: 4, postgresURL: server.URL(), outage: crash}))
	require.Contains(t, out.String(), "replicas: 2")
	require.Contains(t, out.String(), "replica 1 is down: the other has done its work")
	require.Contains(t, out.String(), "(readings: 30, commands: 5, for each of 3 devices)")
}
