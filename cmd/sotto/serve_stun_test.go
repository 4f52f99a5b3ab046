//go:build long || medium

package main

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/stun"
)

func TestServeSTUN(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--config", writeSettings(t, "stun = 127.0.0.1:0\nlimit = brep-connections=9\n"))
	require.Len(t, r.ready.Listeners, 2)
	address, ok := strings.CutPrefix(r.ready.Listeners[1].URL, "stun://")
	require.True(t, ok)
	assert.Contains(t, r.errOut.String(), "stun://"+address)

	code, found := doctor(t, r.ready.Listeners[0].URL)
	assert.Zero(t, code)
	assert.Equal(t, "ok", found["stun"].Status)
	assert.Regexp(t, `sees this machine as 127\.0\.0\.1:\d+$`, found["stun"].Text)

	var refused error
	for i := 0; i < 10 && refused == nil; i++ {
		conn, err := net.Dial("tcp", address)
		require.NoError(t, err)
		defer conn.Close()
		_, refused = stun.Query(conn)
	}
	assert.Error(t, refused)
	assert.Contains(t, r.errOut.String(), `remedy="raise --limit brep-connections, which also applies to --stun"`)

	taken := sotto(t, "serve", "--memory", "--listen", "ws://127.0.0.1:0", "--stun", address)
	assert.Equal(t, cli.ExitFailed, taken.code)
	assert.Regexp(t, portable("address already in use; choose another --stun,"), taken.errOut)
	assert.Zero(t, r.end())
}

func TestServeSTUNUsage(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"3478", "localhost", ":70000", "stun://127.0.0.1:3478", "a b:3478"} {
		r := sottoIn(t, "", environment{"SOTTO_STUN": value}, "serve", "--listen", "ws://127.0.0.1:0")
		assert.Equal(t, cli.ExitUsage, r.code, value)
		assert.Contains(t, r.errOut, `--stun "`+value+`" is not HOST:PORT, such as :3478`)
	}
	assert.Contains(t, sotto(t, "serve", "--listen", "stun://127.0.0.1:0").errOut, "use --stun")
}
