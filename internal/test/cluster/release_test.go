//go:build (long || medium) && unix

package cluster

// These tests run the latest release's program beside the current one. They need -release.

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
)

// A person runs one version of the program, with a home directory of their own.
type person struct {
	t                      *testing.T
	program, home, address string
}

func newPerson(t *testing.T, program string) *person {
	p := &person{t: t, program: program, home: t.TempDir()}
	var id struct{ Address string }
	require.NoError(t, json.Unmarshal(p.run("id", "--json"), &id))
	p.address = id.Address
	return p
}

func (p *person) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(p.t.Context(), servetest.Patience)
	p.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, p.program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = p.home, []string{"HOME=" + p.home}, p.t.Output()
	return cmd
}

func (p *person) run(args ...string) []byte {
	out, err := p.command(args...).Output()
	require.NoError(p.t, err, args)
	return out
}

// follow receives until the test ends. It returns a function that reads the next line of output.
func (p *person) follow(at *servetest.Process, flags ...string) (next func() string) {
	recv := p.command(append([]string{"recv", "--follow", "--dir", "files", "--relay", at.URL()}, flags...)...)
	stdout, err := recv.StdoutPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, recv.Start())
	p.t.Cleanup(func() { _ = recv.Process.Kill(); _ = recv.Wait() })
	printed := bufio.NewScanner(stdout)
	return func() string {
		require.True(p.t, printed.Scan())
		return printed.Text()
	}
}

func TestReleasedClients(t *testing.T) {
	t.Parallel()
	released := compat.Program(t)
	nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()))
	alice, bob := newPerson(t, released), newPerson(t, released)
	next := bob.follow(nodes[0])
	for i, node := range nodes[1:] {
		text := "letter " + strconv.Itoa(i)
		servetest.Eventually(t, "bob has published his card", func() bool {
			return alice.command("send", "--relay", node.URL(), "-m", text, bob.address).Run() == nil
		})
		line := next()
		require.True(t, strings.HasSuffix(line, text), line)
		nodes[0].Kill()
		nodes[0].Start()
	}
}

// A current node joins the cluster that a released one has created, as in a rolling upgrade.
func TestReleasedClusterNodes(t *testing.T) {
	t.Parallel()
	released := compat.Program(t)
	identity := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, testenv.Identity(t).Save(identity))
	args := []string{"--identity", identity, "--cluster", pgtest.New(t, nil).URL(), "--contacts", "open"}
	old := servetest.ServeWith(t, released, args...)
	absent := testenv.Identity(t)
	store := func(at *servetest.Process) {
		_, err := servetest.Connect(t, testenv.Identity(t), balanced(0, []*servetest.Process{at})).Send(t.Context(), absent.Public(), client.Text(at.Addr), client.Until(client.Stored))
		require.NoError(t, err)
	}
	store(old)
	current := servetest.Serve(t, args...)
	store(current)
	tryDialects(t, pair{old.Addr, current.Addr})
	tryDialects(t, pair{current.Addr, old.Addr})

	old.Kill()
	old.Start() // it still opens the schema
	old.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
	defer cancel()
	var texts []string
	for letter, err := range servetest.Connect(t, absent, balanced(0, []*servetest.Process{current})).Messages(ctx) {
		require.NoError(t, err)
		if texts = append(texts, letter.Text()); len(texts) == 2 {
			break
		}
	}
	require.Equal(t, []string{old.Addr, current.Addr}, texts)
}

// A file that needs parts crosses a link between any two versions, to a recipient who is online.
func TestReleasedFiles(t *testing.T) {
	t.Parallel()
	old := compat.Program(t)
	current := servetest.Program(t)
	var all sync.WaitGroup // they mostly wait, so t.Parallel would run too few at once
	for name, v := range map[string]versions{
		"to a released relay":     {current, current, old, old},
		"from a released relay":   {old, old, current, current},
		"to a released client":    {current, current, current, old},
		"across a released relay": {current, current, old, current},
		"through released relays": {current, old, old, old},
	} {
		all.Go(func() { t.Run(name, v.sendFiles) })
	}
	all.Go(func() { t.Run("refused", versions{current, current, old, old}.refuseFile) })
	all.Wait()
}

// versions holds the programs along the way of a file.
type versions struct{ sender, near, far, recipient string }

// start links the relays, and returns when a letter has crossed. The flags are for bob's recv.
func (v versions) start(t *testing.T, flags ...string) (near *servetest.Process, alice, bob *person, next func() string) {
	far := servetest.ServeWith(t, v.far, "--mesh", "open", "--mesh-private-addresses")
	near = servetest.ServeWith(t, v.near, "--mesh", "open", "--mesh-private-addresses", "--peer", far.URL())
	alice, bob = newPerson(t, v.sender), newPerson(t, v.recipient)
	next = bob.follow(far, flags...)
	alice.run("send", "--relay", near.URL(), "--until", "read", "-m", "hello", bob.address)
	require.Contains(t, next(), "hello")
	alice.run("recv", "--relay", near.URL(), "--idle", "200ms") // from now on, only her attachment counts
	return near, alice, bob, next
}

func (v versions) refuseFile(t *testing.T) {
	near, alice, bob, _ := v.start(t, "--max-file=1K")
	require.NoError(t, os.WriteFile(filepath.Join(alice.home, "large"), make([]byte, 4_300_000), 0o600))
	send := alice.command("send", "--relay", near.URL(), bob.address, "large")
	send.Stderr = nil
	out, err := send.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "large was not accepted")
}

func (v versions) sendFiles(t *testing.T) {
	near, alice, bob, next := v.start(t)
	content := bytes.Repeat([]byte("0123456789"), 430_000)
	for _, until := range []string{"stored", "read"} {
		require.NoError(t, os.WriteFile(filepath.Join(alice.home, until), content, 0o600))
		alice.run("send", "--relay", near.URL(), "--until", until, bob.address, until)
		require.Contains(t, next(), "file of 4300000 bytes")
		saved, err := os.ReadFile(filepath.Join(bob.home, "files", until))
		require.NoError(t, err)
		require.True(t, bytes.Equal(content, saved))
	}
}
