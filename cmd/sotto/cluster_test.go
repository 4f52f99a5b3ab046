//go:build long || medium

package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
)

// A testSchema is an unused schema of the shared PostgreSQL server.
type testSchema struct {
	t      *testing.T
	server *pgtest.Server
	name   string
}

func newTestSchema(t *testing.T) testSchema {
	testenv.Long(t)
	home(t)
	return testSchema{t, pgtest.Shared(t), pgtest.Schema()}
}

// run runs a command that finds the cluster in its environment, and must not print the password.
func (s testSchema) run(args ...string) result {
	s.t.Helper()
	r := sottoIn(s.t, "", environment{"SOTTO_CLUSTER": s.server.URL(), "SOTTO_CLUSTER_SCHEMA": s.name}, args...)
	assert.NotContains(s.t, r.out+r.errOut, pgtest.Password)
	return r
}

// output is like run for a command that must succeed.
func (s testSchema) output(args ...string) string {
	s.t.Helper()
	r := s.run(args...)
	require.Zero(s.t, r.code, r.errOut)
	return r.out
}

func (s testSchema) fails(want string, args ...string) {
	s.t.Helper()
	r := s.run(args...)
	assert.Equal(s.t, cli.ExitFailed, r.code, args)
	assert.Regexp(s.t, want, r.errOut)
}

func (s testSchema) serve(identity string, args ...string) *running {
	return runRelay(s.t, append([]string{"--cluster", s.server.URL(), "--cluster-schema", s.name, "--identity", identity}, args...)...)
}

func TestClusterStartFails(t *testing.T) {
	t.Parallel()
	s := newTestSchema(t)
	identity, key := person(t)
	other, _ := person(t)
	node := func(args ...string) []string {
		return append([]string{"serve", "--port", "0", "--identity", identity}, args...)
	}
	url := s.server.URL()
	s.fails("--cluster: .*must have the form", node("--cluster", strings.Replace(url, "://", ":/", 1))...)
	s.fails("--cluster: .*invalid URL", node("--cluster", strings.Replace(url, pgtest.Password, "a/"+pgtest.Password, 1))...)
	s.fails("--cluster: .*nobody", node("--cluster", strings.Replace(url, "//postgres", "//nobody", 1))...)
	s.fails("--cluster-nats: ", node("--cluster-nats", "nats://u:"+pgtest.Password+"@127.0.0.1:port")...)
	s.fails("there is no store in", "inbox", "check", url)
	s.fails("no-such-schema", "cluster", "status", "--cluster-schema", "no-such-schema")

	require.Zero(t, s.serve(identity).end())
	s.fails("the cluster has the relay key "+key+", but", "serve", "--port", "0", "--identity", other)
	s.server.SQL(t, "UPDATE "+s.name+".meta SET version = version + 1")
	s.fails("--cluster: .*newer", node()...)
}

func TestImportStatusAndInbox(t *testing.T) {
	t.Parallel()
	s := newTestSchema(t)
	alice, _ := person(t)
	bob, bobsKey := person(t)
	_, carolsKey := person(t)
	data := t.TempDir()
	single := runRelay(t, "--data", data)
	for _, to := range []string{bobsKey, carolsKey} {
		r := sotto(t, "send", "--identity", alice, "--relay", single.url, "--clear", "--until", "stored", "-m", "hello", to)
		require.Zero(t, r.code, r.errOut)
	}
	s.fails("", "cluster", "import", data) // the relay is still running
	require.Zero(t, single.end())

	assert.Regexp(t, `^2 messages and \d+ values imported; start each node with a copy of .*identity\n$`, s.output("cluster", "import", data))
	s.fails("not empty", "cluster", "import", data)
	s.fails("the cluster has the relay key "+single.key, "serve", "--port", "0", "--identity", alice)
	assert.Equal(t, sotto(t, "inbox", "ls", data).out, s.output("inbox", "ls"))

	node := s.serve(filepath.Join(data, "identity"), "--cluster-node", "a\x1b[2J\tb", "--log-level", "debug", "--metrics", "127.0.0.1:0")
	assert.Regexp(t, `(?s)a\\x1b\[2J\\tb .*\n1 nodes, 0 sessions, 2 stored messages of \d+ bytes\n$`, s.output("cluster", "status"))
	assert.Contains(t, s.output("inbox", "show", "brep:"+carolsKey, "--json"), `"from":"brep:`)
	assert.Equal(t, "1 messages deleted\n", s.output("inbox", "purge", "brep:"+carolsKey))
	assert.Equal(t, "0 messages deleted\n", s.output("inbox", "purge"))

	reader := start(t, "recv", "--identity", bob, "--relay", node.url, "--follow")
	reader.wants(&reader.out, "hello")
	var status struct {
		Nodes []struct {
			Name     string
			Sessions int
		}
	}
	require.NoError(t, json.Unmarshal([]byte(s.output("cluster", "status", "--json")), &status))
	require.Len(t, status.Nodes, 1)
	assert.Equal(t, "a\x1b[2J\tb", status.Nodes[0].Name)
	assert.Equal(t, 1, status.Nodes[0].Sessions)

	response, err := http.Get(node.ready.Metrics)
	require.NoError(t, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	assert.Contains(t, string(metrics), "\nsotto_cluster_joined 1\n")
	assert.Contains(t, string(metrics), "\nsotto_store_full 0\n")

	reader.end()
	require.Zero(t, node.end())
	assert.NotContains(t, node.errOut.String(), pgtest.Password)
	assert.NotContains(t, node.errOut.String(), "--data")
}

func TestMailboxOnTwoNodes(t *testing.T) {
	t.Parallel()
	s := newTestSchema(t)
	identity := filepath.Join(t.TempDir(), "relay.key")
	s.output("id", "--identity", identity)
	relay, err := crypto.LoadIdentity(identity)
	require.NoError(t, err)
	relayKey := relay.Public()
	bob := testenv.Identity(t)
	var nodes [2]*running
	var clients [2]*mailbox.Client
	for i := range nodes {
		nodes[i] = s.serve(identity, "--contacts", "open")
		url := "http" + strings.TrimPrefix(nodes[i].url, "ws")
		clients[i], err = mailbox.NewClient(&mailbox.ClientOptions{URL: url, Relay: &relayKey, Identity: bob})
		require.NoError(t, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()

	_, err = clients[0].Store(ctx, bob.Public(), "hello")
	require.NoError(t, err)
	letters, _, err := clients[1].Fetch(ctx, mailbox.FetchOptions{Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, letters, 1)
	require.Zero(t, nodes[1].end())
	require.NoError(t, clients[0].Ack(ctx, letters[0].ID))
	_, err = clients[0].Store(ctx, bob.Public(), "hello") // a repeat
	require.NoError(t, err)
	assert.Empty(t, s.output("inbox", "ls", "--json"))
}
