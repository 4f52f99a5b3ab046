//go:build long

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestOneReplica(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(t.Context(), &out, options{devices: 3, outage: func() { time.Sleep(2 * time.Second) }}))
	require.Equal(t, `replicas: 1, devices: 3
all is well: everything has arrived in order (readings: 5, commands: 1, for each of 3 devices)
the backend restarts: everything has arrived in order (readings: 15, commands: 2, for each of 3 devices)
the database fails: everything has arrived in order (readings: 20, commands: 3, for each of 3 devices)
a device is revoked: everything has arrived in order (readings: 25, commands: 4, for each of 2 devices)
`, out.String())
}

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
	require.Contains(t, out.String(), "(readings: 30, commands: 4, for each of 3 devices)")
}
