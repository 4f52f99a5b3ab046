package dial_test

import (
	"context"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
)

var testJS = flag.Bool("js", false, "build a client for GOOS=js and run it in Node")

func TestJS(t *testing.T) {
	if !*testJS {
		t.Skip("compiles for another platform; use -js")
	}
	program := filepath.Join(t.TempDir(), "client.wasm")
	build := exec.Command("go", "build", "-o", program, "./testdata/wasm")
	build.Env = append(os.Environ(), "GOOS=js", "GOARCH=wasm")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	require.NoError(t, err)

	id := testenv.Identity(t)
	var logins, sends atomic.Int32
	var server atomic.Pointer[relay.Server]
	n, err := node.New(node.Config{Identity: id, InMemory: true, Policy: relay.Policy{
		Claim: func(_ context.Context, c relay.ClaimInfo) (relay.Grant, error) {
			logins.Add(1)
			assert.Equal(t, "a&b", c.Token)
			return relay.Grant{}, nil
		},
		Send: func(ctx context.Context, i relay.SendInfo) error {
			if i.Size > 1<<20 && sends.Add(1) == 1 {
				go server.Load().Kick(relay.Match{Conn: i.Conn.ID}, &relay.Refusal{Code: relay.CodeOverloaded})
				<-ctx.Done()
			}
			return nil
		},
	}})
	require.NoError(t, err)
	server.Store(n.Server())
	mux := http.NewServeMux()
	mux.Handle("/sotto/", n.Handler())
	host := httptest.NewServer(mux)
	defer host.Close()
	defer n.Close()

	runner := filepath.Join(strings.TrimSpace(string(goroot)), "lib", "wasm", "wasm_exec_node.js")
	run := exec.CommandContext(t.Context(), "node", "--experimental-websocket", runner, program, host.URL)
	run.Env = []string{"PATH=" + os.Getenv("PATH")} // a wasm program's environment must be small
	run.Stderr = t.Output()
	out, err = run.Output()
	require.NoError(t, err, "%s", out)
	assert.Equal(t, "a wrong path fails: true\nsealed 1 true\nsealed 1048576 true\n", string(out))
	assert.EqualValues(t, 2, logins.Load())
}
