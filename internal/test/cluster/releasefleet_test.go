//go:build (long || medium) && unix

package cluster

// These tests upgrade the latest release's programs one by one, so that they meet the current ones.

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// A site is a relay of a mesh, and the people who use it.
type site struct {
	t      *testing.T
	relay  *servetest.Process
	url    string // stays the same when the relay is upgraded
	args   []string
	people []*person
}

func newSite(t *testing.T, program string, args ...string) *site {
	args = append(args, "--data", t.TempDir(), "--mesh", "open", "--mesh-private-addresses")
	relay := servetest.ServeWith(t, program, args...)
	return &site{t: t, relay: relay, url: relay.URL(), args: args}
}

// join returns a new person, whose commands all use the site's relay.
func (s *site) join(program string) *person {
	p := newPerson(s.t, program)
	p.run("use", s.url)
	s.people = append(s.people, p)
	return p
}

func (s *site) upgradeRelay() { s.relay = upgrade(s.t, s.relay, s.args) }

func (s *site) upgradeClients() {
	for _, p := range s.people {
		p.program = servetest.Program(s.t)
	}
}

// fails runs a command that must exit with 1, and returns what it has printed.
func (p *person) fails(args ...string) string {
	cmd := p.command(args...)
	cmd.Stderr = nil
	out, _ := cmd.CombinedOutput()
	require.Equal(p.t, 1, cmd.ProcessState.ExitCode(), "%v: %s", args, out)
	return string(out)
}

// textsIn returns the field "text" of each line of JSON that has one.
func textsIn(t *testing.T, lines []byte) (texts []string) {
	for line := range strings.Lines(string(lines)) {
		var message struct{ Text string }
		require.NoError(t, json.Unmarshal([]byte(line), &message), line)
		if message.Text != "" {
			texts = append(texts, message.Text)
		}
	}
	return texts
}

// workerCommand runs a worker of a pool, which appends its jobs to the file "jobs".
var workerCommand = []string{"recv", "--pool", "--exec", "--", "/bin/sh", "-c", "/bin/cat >>jobs"}

// work runs a worker until the person's workers have done a number of jobs in all, and returns their texts.
func (p *person) work(count int) []string {
	worker := p.command(workerCommand...)
	require.NoError(p.t, worker.Start())
	done := func() []byte {
		lines, _ := os.ReadFile(filepath.Join(p.home, "jobs")) // the first job creates it
		return lines
	}
	servetest.Eventually(p.t, "the jobs are done", func() bool { return strings.Count(string(done()), "\n") >= count })
	require.NoError(p.t, worker.Process.Signal(syscall.SIGTERM))
	require.NoError(p.t, worker.Wait())
	return textsIn(p.t, done())
}

// A fleet is two relays of a mesh, with their clients. Carol uses the far relay, and the others the relay at home.
type fleet struct {
	home, far               *site
	alice, bob, pool, carol *person
}

// newFleet starts a fleet of the latest release, and leaves work unfinished in each place.
func newFleet(t *testing.T) *fleet {
	released := compat.Program(t)
	home := newSite(t, released)
	far := newSite(t, released, "--peer", home.url)
	alice, bob, pool, carol := home.join(released), home.join(released), home.join(released), far.join(released)

	var team struct{ Group string }
	require.NoError(t, json.Unmarshal(alice.run("group", "create", "team", "--json"), &team))
	bob.run("recv", "--state", "--idle", "50ms") // publishes a card with random keys
	alice.run("group", "invite", "team", bob.address)
	bob.run("group", "join", team.Group)
	alice.run("post", "team", "-m", "an old post")

	alice.run("send", pool.address, "-m", "a finished job")
	pool.work(1)
	alice.run("send", pool.address, "-m", "a waiting job")

	// The first letter shows that the relays are linked.
	carol.run("send", bob.address, "-m", "hello")
	servetest.Eventually(t, "a letter has crossed the mesh", func() bool { return len(bob.run("recv", "--idle", "50ms")) > 0 })
	carol.run("recv", "--idle", "50ms")
	alice.run("send", carol.address, "-m", "across the mesh")

	alice.run("send", bob.address, "-m", "at the relay")
	home.relay.End(syscall.SIGTERM)
	alice.fails("send", bob.address, "--state", "--timeout", "1s", "-m", "in the sender's store")
	home.relay.Start()
	return &fleet{home: home, far: far, alice: alice, bob: bob, pool: pool, carol: carol}
}

// checkRefused runs the clients at home, which must all end for good, and say which side to upgrade.
func (f *fleet) checkRefused(t *testing.T, reason string) {
	assert.Contains(t, f.alice.fails("recv", "--follow"), reason)
	assert.Contains(t, f.bob.fails("recv", "--follow"), reason)
	assert.Contains(t, f.bob.fails("read", "team", "--follow"), reason)
	assert.Contains(t, f.pool.fails(workerCommand...), reason)
}

// checkHome checks that nothing is lost at home once all is upgraded there, and that no letter comes from the far relay.
func (f *fleet) checkHome(t *testing.T) {
	f.carol.run("send", f.bob.address, "-m", "while the mesh is split")
	f.alice.run("send", f.bob.address, "-m", "a new letter")
	letters := textsIn(t, f.bob.run("recv", "--json", "--idle", "200ms"))
	assert.Equal(t, []string{"at the relay", "in the sender's store", "a new letter"}, letters)

	assert.Equal(t, []string{"a finished job", "a waiting job"}, f.pool.work(2))

	f.bob.run("post", "team", "-m", "a new post")
	for _, member := range []*person{f.alice, f.bob} {
		assert.Equal(t, []string{"an old post", "a new post"}, textsIn(t, member.run("read", "team", "--json", "--last", "9")))
	}
}

// checkMesh upgrades the far relay and its client, after which the mail between the relays must move.
func (f *fleet) checkMesh(t *testing.T) {
	f.far.upgradeRelay()
	f.far.upgradeClients()
	assert.Contains(t, f.bob.follow(f.home.url)(), "while the mesh is split")
	assert.Contains(t, f.carol.follow(f.far.url)(), "across the mesh")
}

func TestReleasedFleetIsUpgradedRelayFirst(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.home.upgradeRelay()
	f.checkRefused(t, "the client is too old for the relay; upgrade the client")
	f.home.upgradeClients()
	f.checkHome(t)
	f.checkMesh(t)
}

func TestReleasedFleetIsUpgradedClientsFirst(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.home.upgradeClients()
	f.checkRefused(t, "is too old for this program; upgrade the relay")
	f.home.upgradeRelay()
	f.checkHome(t)
	f.checkMesh(t)
}

// TestReleasedSchema checks the data of such a cluster.
func TestReleasedNodeNeverRunsBesideCurrentOne(t *testing.T) {
	t.Parallel()
	released := compat.Program(t)
	identity := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, testenv.Identity(t).Save(identity))
	args := []string{"--identity", identity, "--cluster", pgtest.Shared(t).URL(), "--cluster-schema", pgtest.Schema()}
	tryToJoin := func(program string) string {
		operator := &person{t: t, program: program, home: t.TempDir()}
		return operator.fails(slices.Concat([]string{"serve", "--listen", "ws://" + testenv.FreeAddress(t)}, args)...)
	}

	old := servetest.ServeWith(t, released, args...)
	assert.Contains(t, tryToJoin(servetest.Program(t)), "too old to run beside this one; stop all of them")
	servetest.ServeWith(t, released, args...).End(syscall.SIGTERM) // the refused node has changed nothing

	current := upgrade(t, old, args)
	assert.Contains(t, tryToJoin(released), "this node is too old for its cluster; upgrade it")
	current.End(syscall.SIGTERM)
	assert.Contains(t, tryToJoin(released), "this node is too old for its cluster; upgrade it")
}
