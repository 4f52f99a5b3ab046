//go:build (long || medium) && unix

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

func TestAdminRecords(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	r := runRelay(t, "--admin", o.socket, "--limit", "record-bytes=1MiB")
	store := func() {
		err := fileClient(t, r.url).UpdateRecord(t.Context(), "name", func([]byte) ([]byte, error) { return []byte("Ann"), nil })
		require.NoError(t, err)
	}
	store()
	assert.Regexp(t, `\nall +1 +\d+ +1048576 +-\nsource:[0-9a-f]{16} +1 +\d+ +- +127.0.0.1/32\n$`, o.output("records", "list"))
	assert.Equal(t, cli.ExitUsage, o.run("records", "erase", "all").code)
	assert.Equal(t, cli.ExitUsage, o.run("records", "erase", "", "--since", "1h").code)
	assert.Equal(t, "1 keys' records deleted\n", o.output("records", "erase", "source:127.0.0.1"))
	store()
	assert.EqualValues(t, 1, o.object("records", "erase", "all", "--since", "1h")["deleted"])
	assert.EqualValues(t, 0, o.object("records", "list")["bytes"])

	o = newOperator(t)
	runPrivateRelay(t, "--admin", o.socket)
	assert.Contains(t, o.run("records", "erase", "source:127.0.0.1").errOut, "does not record addresses")
}
