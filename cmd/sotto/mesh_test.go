//go:build long || medium

package main

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestMeshPeers(t *testing.T) {
	t.Parallel()
	a, b := meshed(t)
	itself, other := a.key+"  "+a.url+"  (itself)\n", a.key+"  "+a.url+"\n"
	assert.Equal(t, result{out: itself}, sotto(t, "mesh", "peers", "--relay", a.url))
	assert.Equal(t, result{out: other}, sotto(t, "mesh", "peers", "--relay", b.url, "--relay-key", b.key))
	got := sotto(t, "mesh", "peers", "--json", "--relay", a.url)
	assert.JSONEq(t, `{"key":"`+a.key+`","address":"`+a.url+`","self":true}`, got.out)

	alone := runRelay(t)
	got = sotto(t, "mesh", "peers", "--relay", alone.url)
	assert.Zero(t, got.code)
	assert.Empty(t, got.out)
	assert.Contains(t, got.errOut, "lists no relays")
}

func TestMeshFind(t *testing.T) {
	t.Parallel()
	home(t)
	id := testenv.Identity(t)
	_, nobody := person(t)
	open, shut := runRelay(t, "--presence-queries"), runRelay(t)
	for _, r := range []*running{open, shut} {
		c, err := client.New(t.Context(), &client.Config{Identity: id, Dial: ws.Dialer(r.url, nil), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer c.Close()
	}
	find := func(args ...string) result { return sotto(t, append([]string{"mesh", "find"}, args...)...) }
	assert.Equal(t, result{out: "found at the relay " + open.key + "\n"}, find(id.String(), "--relay", open.url))
	assert.Equal(t, result{out: "not found\n"}, find(nobody, "--relay", open.url))
	assert.Equal(t, result{out: "not found\n"}, find(id.String(), "--relay", shut.url), "it does not tell clients")
	assert.JSONEq(t, `{"key":"`+id.String()+`","found":true,"relay":"`+open.key+`"}`, find("--json", "--relay", open.url, id.String()).out)
	assert.JSONEq(t, `{"key":"`+nobody+`","found":false}`, find("--json", "--relay", open.url, nobody).out)
}

// Whoever has a relay's own identity hears where clients of other relays are, and nobody
// else does.
func TestMeshFindAsOperator(t *testing.T) {
	t.Parallel()
	home(t)
	own := testenv.Identity(t)
	file := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, own.Save(file))
	a := runRelay(t, "--identity", file, "--mesh", "open", "--mesh-private-addresses")
	b := runRelay(t, "--peer", a.url, "--mesh-private-addresses", "--presence-queries")
	id := testenv.Identity(t)
	c, err := client.New(t.Context(), &client.Config{Identity: id, Dial: ws.Dialer(b.url, nil), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer c.Close()
	find := func(args ...string) result {
		return sotto(t, append([]string{"mesh", "find", id.String()}, args...)...)
	}
	require.Eventually(t, func() bool { // they link
		got := find("--relay", a.url, "--identity", file)
		return got == result{out: "found at the relay " + b.key + "\n"}
	}, wait, tick)
	assert.Equal(t, result{out: "not found\n"}, find("--relay", a.url))
	assert.Equal(t, result{out: "found at the relay " + b.key + "\n"}, find("--relay", b.url))
	other, _ := person(t)
	assert.Equal(t, result{out: "not found\n"}, find("--relay", a.url, "--identity", other))
	got := find("--relay", a.url, "--identity", filepath.Join(t.TempDir(), "none"))
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "identity file")
}

func TestMeshAskFails(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	_, other := person(t)
	for want, args := range map[string][]string{
		"the commands are peers, find":    {},
		"mesh peers takes no argument":    {"peers", "x"},
		"requires one argument, the KEY":  {"find"},
		`KEY: invalid key`:                {"find", "x"},
		"--relay: unsupported URL scheme": {"peers", "--relay", "ftp://127.0.0.1"},
	} {
		got := sotto(t, append([]string{"mesh"}, args...)...)
		assert.Equal(t, cli.ExitUsage, got.code, want)
		assert.Contains(t, got.errOut, want)
	}
	for want, args := range map[string][]string{
		"cannot reach the relay":     {"--relay", "ws://" + testenv.FreeAddress(t)},
		"not the one in --relay-key": {"--relay", r.url, "--relay-key", other},
		"no answer from ws://127.0.": {"--relay", r.url, "--timeout", "1ns"},
	} {
		got := sotto(t, append([]string{"mesh", "peers"}, args...)...)
		assert.Equal(t, cli.ExitFailed, got.code, want)
		assert.Contains(t, got.errOut, want)
	}
}
