//go:build long

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestOneReplica(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(t.Context(), &out, options{devices: 3, outage: func() { time.Sleep(500 * time.Millisecond) }}))
	require.Equal(t, `replicas: 1, devices: 3
all is well: everything has arrived (readings: 5, commands: 1, for each of 3 devices)
a device is offline: everything has arrived (readings: 5, commands: 2, for each of 3 devices)
the backend restarts: everything has arrived (readings: 15, commands: 3, for each of 3 devices)
the database fails: everything has arrived (readings: 20, commands: 4, for each of 3 devices)
a device is revoked: everything has arrived (readings: 25, commands: 5, for each of 2 devices)
`, out.String())
}
