//go:build (long || medium) && unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport/ws"
)

// An operator runs sotto admin with SOTTO_ADMIN set.
type operator struct {
	t      *testing.T
	socket string
}

func newOperator(t *testing.T) operator { return operator{t, socketPath(t)} }

func (o operator) run(args ...string) result {
	return sottoIn(o.t, "", environment{"SOTTO_ADMIN": o.socket}, append([]string{"admin"}, args...)...)
}

func (o operator) output(args ...string) string {
	o.t.Helper()
	r := o.run(args...)
	require.Zero(o.t, r.code, r.errOut)
	return r.out
}

// object decodes the only line that a command prints with --json.
func (o operator) object(args ...string) (v map[string]any) {
	o.t.Helper()
	require.NoError(o.t, json.Unmarshal([]byte(o.output(append(args, "--json")...)), &v))
	return v
}

func registerName(t *testing.T, url, name string) (*jsonmsg.Client, error) {
	c, err := jsonmsg.Connect(t.Context(), ws.Dialer(url+"/json", nil), &jsonmsg.ClientOptions{Address: name})
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

func TestAdmin(t *testing.T) {
	t.Parallel()
	home(t)
	o := newOperator(t)
	r := runRelay(t, "--config", writeSettings(t, "admin = "+o.socket+"\nlimit = brep-inbox-messages=1\n"))

	const hostile, shown = "eve \u202eevil", `json:"eve \u202eevil"`
	_, err := registerName(t, r.url, hostile)
	require.NoError(t, err)
	assert.Regexp(t, `(?m)^1 +json +127\.0\.0\.1:\d+ +\d+s +\d+ +`+strings.ReplaceAll(shown, `\`, `\\`)+` +-$`, o.output("sessions"))
	assert.NotContains(t, o.output("sessions", "--json"), "\u202e")
	assert.Equal(t, "json:"+hostile, o.object("sessions", "127.0.0.1")["address"])
	assert.Empty(t, o.output("sessions", "--json", "--dialect", "brep"))
	assert.Equal(t, "1: 1 session ended\n", o.output("kick", "1"))
	assert.Equal(t, shown+": 0 sessions ended\n", o.output("kick", shown))

	_, err = registerName(t, r.url, hostile)
	require.NoError(t, err)
	banned := o.object("ban", shown, "--for", "1 day")
	assert.EqualValues(t, 1, banned["ended"])
	assert.Equal(t, "json:"+hostile, o.object("bans")["target"])
	assert.Contains(t, banned, "until")
	_, err = registerName(t, r.url, hostile)
	assert.ErrorContains(t, err, "banned")
	assert.Equal(t, true, o.object("unban", banned["target"].(string))["lifted"])
	assert.Contains(t, o.output("unban", shown), "was not banned")

	_, bob := person(t)
	require.Zero(t, sotto(t, "send", "--relay", r.url, "-m", "secret", bob).code)
	require.Equal(t, cli.ExitFailed, sotto(t, "send", "--relay", r.url, "-m", "one too many", bob).code)
	to := o.object("inbox", "list")["to"].(string)
	assert.Equal(t, "brep:"+bob, to)
	assert.EqualValues(t, 1, o.object("inbox", "list", to)["number"])
	assert.Equal(t, "1 messages deleted\n", o.output("inbox", "purge", to))

	top := o.output("top", "--count", "1", "--interval", "10ms")
	assert.Regexp(t, `DROPPED .*\n +erased +0\.0 +1\n`, top)
	assert.Regexp(t, `LIMITS HIT .*\n +\S*brep-inbox-messages`, top)
	assert.Equal(t, 3, strings.Count(o.output("top", "--json", "--count", "3", "--interval", "10ms"), `"erased":{"per_second":0,"total":1}`))
	endless := startIn(t, environment{"SOTTO_ADMIN": "elsewhere"}, "admin", "--admin", o.socket, "--json", "top", "--interval", "10ms")
	endless.wants(&endless.out, `"stored_messages":0`)
	assert.Zero(t, endless.end())

	assert.Contains(t, o.run("backup", t.TempDir()).errOut, "start it without --memory")
	assert.Contains(t, sotto(t, "serve", "--memory", "--port", "0", "--admin", o.socket).errOut, "is in use")
	require.Zero(t, r.end())
	assert.Contains(t, o.run("sessions").errOut, "check that the relay is running")
}

func TestAdminUsage(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	frozen, err := net.Listen("unix", o.socket)
	require.NoError(t, err)
	defer frozen.Close()
	for args, want := range map[string]string{
		"": "a command is missing", "kick": "takes one argument, WHO", "kick a b": "takes one argument", "bans x": "takes no arguments",
		"ban bob --for 0": "greater than 0", "ban bob --for=": "expected a duration", "ban 192.0.2": "is not a whole key",
		"inbox purge": "takes one argument, TO", "inbox list --jsno": "closest match is --json", "inbox purge bob": "expected brep:KEY",
		"top --interval 0": "at least", "top --count -1": "negative", "sessions --admin=": "SOTTO_ADMIN is required",
	} {
		r := o.run(strings.Fields(args)...)
		assert.Equal(t, cli.ExitUsage, r.code, args)
		assert.Contains(t, r.errOut, want, args)
	}
	assert.Contains(t, o.run("sessions", "--timeout", "10ms").errOut, "has not answered")
}

func TestAdminInCluster(t *testing.T) {
	t.Parallel()
	s := newTestSchema(t)
	o := newOperator(t)
	identity, _ := person(t)
	s.serve(identity, "--admin", o.socket)
	other := s.serve(identity)

	_, err := registerName(t, other.url, "eve")
	require.NoError(t, err)
	assert.EqualValues(t, 2, o.object("top", "--count", "1", "--interval", "10ms")["nodes"])
	assert.EqualValues(t, 1, o.object("kick", o.object("sessions")["id"].(string))["ended"])
	o.output("ban", "eve")
	for _, node := range []*running{other, s.serve(identity)} {
		_, err = registerName(t, node.url, "eve")
		assert.ErrorContains(t, err, "banned")
	}

	_, bob := person(t)
	require.Zero(t, sotto(t, "send", "--relay", other.url, "-m", "hello", bob).code)
	assert.EqualValues(t, 1, o.object("inbox", "purge", o.object("inbox", "list")["to"].(string))["deleted"])
	assert.Contains(t, o.run("backup", t.TempDir()).errOut, "pg_dump")
}

// TestBackupUnderTraffic backs up a relay's process while a client keeps sending, kills it, and drains
// the copy.
func TestBackupUnderTraffic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "operator"), 0o700))
	startRelay := func(name string, args ...string) (ready serve.Readiness, kill func()) {
		cmd := process(t, dir, nil, append([]string{"serve", "--port", "0", "--limits", "off", "--admin", "socket", "--ready", name}, args...)...)
		cmd.Dir = dir
		require.NoError(t, cmd.Start())
		kill = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
		t.Cleanup(kill)
		return awaitReady(t, filepath.Join(dir, name)), kill
	}
	admin := func(args ...string) string {
		cmd := process(t, dir, []string{"SOTTO_ADMIN=../socket"}, append([]string{"admin"}, args...)...)
		cmd.Dir = filepath.Join(dir, "operator")
		out, err := cmd.Output()
		require.NoError(t, err, "%s", cmd.Stderr)
		return string(out)
	}
	login := func(relay serve.Readiness, id *crypto.Identity) *client.Client {
		c, err := client.New(ctx, &client.Config{Identity: id, Dial: ws.Dialer(relay.Listeners[0].URL, nil), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	annID := testenv.Identity(t)
	bobID := testenv.Identity(t)

	original, kill := startRelay("first", "--data", "data", "--identity", "relay.key")
	ann := login(original, annID)
	var stored atomic.Int64
	var sender sync.WaitGroup
	sending, stop := context.WithCancel(ctx)
	defer stop()
	sender.Go(func() {
		for i := range int64(900) {
			if _, err := ann.Send(sending, bobID.Public(), client.Text(strconv.FormatInt(i, 10))); err != nil {
				return
			}
			stored.Store(i + 1)
		}
	})
	admin("ban", "json:eve")
	require.Eventually(t, func() bool { return stored.Load() >= 50 }, wait, tick)
	_, err := ann.Publish(ctx, "status", []byte("retained"), client.Retain())
	require.NoError(t, err)
	before := int(stored.Load())
	assert.Contains(t, admin("backup", "copy"), filepath.Join("operator", "copy"))
	stop()
	sender.Wait()
	kill()
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "data")))

	restored, _ := startRelay("second", "--data", "operator/copy") // which also replaces the stale socket
	assert.Equal(t, original.Key, restored.Key)
	assert.Contains(t, admin("bans"), "json:eve")
	var waiting struct{ Messages int }
	require.NoError(t, json.Unmarshal([]byte(admin("inbox", "list", "--json")), &waiting))
	require.GreaterOrEqual(t, waiting.Messages, before)
	bob, next := login(restored, bobID), 0
	for letter, err := range bob.Messages(ctx) {
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(next), letter.Text())
		if next++; next == waiting.Messages {
			break
		}
	}
	subscription, err := bob.Subscribe(ctx, "status")
	require.NoError(t, err)
	for publication, err := range subscription.Messages(ctx) {
		require.NoError(t, err)
		assert.Equal(t, "retained", string(publication.Data))
		break
	}
}
