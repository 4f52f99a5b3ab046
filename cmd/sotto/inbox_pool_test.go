//go:build long && unix

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/poolstore"
)

// A usedPool has a finished, a dead and a postponed job at a running relay, and no worker.
type usedPool struct {
	operator
	relay    *running
	data, to string
}

func newUsedPool(t *testing.T) usedPool {
	identity, address := person(t)
	p := usedPool{operator: newOperator(t), data: t.TempDir(), to: "brep:" + address}
	p.relay = runRelay(t, "--data", p.data, "--admin", p.socket)
	env := environment{"SOTTO_RELAY": p.relay.url, "SOTTO_IDENTITY": identity}
	sender, _ := person(t)
	send := func(text string) { succeeds(t, env, "send", "--identity", sender, address, "-m", text) }

	send("good")
	// The job is sent before there is a worker, whose notice of a discard could overtake the relay's receipt.
	send("bad")
	worker := startIn(t, env, recvFailingOn(`*'"bad"'*`, "--pool", "--max-attempts=1")...)
	require.Eventually(t, func() bool { return succeeds(t, env, "dead").out != "" }, wait, tick)
	worker.end()
	worker = startIn(t, env, "recv", "--pool", "--exec", "false")
	send("postponed")
	worker.wants(&worker.errOut, "attempt 2 of 10")
	worker.end()
	return p
}

// isListed checks the output of the commands that list inboxes and messages.
func (p usedPool) isListed(inboxes, messages func(...string) string) {
	t := p.t
	t.Helper()
	assert.Regexp(t, `\n`+p.to+` +2 +\d+ +\S+ +1 dead\n`, inboxes())
	assert.Regexp(t, `"to":"`+p.to+`","messages":2,.*"dead":1}`, inboxes("--json"))
	assert.NotRegexp(t, `"to":"\d`, inboxes("--json"))
	assert.Regexp(t, `^NUMBER.*\n.*Z\n.*Z +dead\n$`, messages())
	assert.Equal(t, 1, strings.Count(messages("--json"), `"dead":true`))
}

// leftovers returns the numbers of dead jobs, of finished jobs and of records of attempts in a stopped relay's store.
func (p usedPool) leftovers() (n [3]int) {
	t := p.t
	db, err := disk.Open(serve.StoreDir(p.data), nil)
	require.NoError(t, err)
	defer db.Close()
	for i, realm := range []inbox.Realm{poolstore.RealmDead, poolstore.RealmFinished} {
		n[i], _, err = db.Inbox().(inbox.Meter).RealmTotals(t.Context(), realm)
		require.NoError(t, err)
	}
	for _, err := range db.State().Range(t.Context(), poolstore.CountsBucket, "") {
		require.NoError(t, err)
		n[2]++
	}
	return n
}

// with returns a function that runs a command with further arguments.
func with(output func(...string) string, args ...string) func(...string) string {
	return func(more ...string) string { return output(append(args, more...)...) }
}

func TestAdminInboxCoversPools(t *testing.T) {
	t.Parallel()
	home(t)
	p := newUsedPool(t)
	p.isListed(with(p.output, "inbox", "list"), with(p.output, "inbox", "list", p.to))
	assert.Equal(t, "2 messages deleted\n", p.output("inbox", "purge", p.to))
	p.relay.end()
	assert.Zero(t, p.leftovers())
}

func TestInboxCoversPools(t *testing.T) {
	t.Parallel()
	s := newTestSchema(t)
	p := newUsedPool(t)
	p.relay.end()
	require.Equal(t, [3]int{1, 1, 1}, p.leftovers())
	offline := func(args ...string) string { return succeeds(t, nil, args...).out }

	const stored = "3" // with the notice about the dead job, which waits for its sender
	assert.Regexp(t, "^"+stored+" messages of", offline("inbox", "check", p.data))
	assert.Regexp(t, "^"+stored+" messages and", s.output("cluster", "import", p.data))
	assert.Contains(t, s.output("cluster", "status"), stored+" stored messages")

	p.isListed(with(s.output, "inbox", "ls"), with(s.output, "inbox", "show", p.to))
	assert.Equal(t, "2 messages deleted\n", s.output("inbox", "purge", p.to))
	assert.Contains(t, s.output("cluster", "status"), " 1 stored messages")

	p.isListed(with(offline, "inbox", "ls", p.data), with(offline, "inbox", "show", p.data, p.to))
	assert.Equal(t, "0 messages deleted\n", offline("inbox", "purge", p.data, "1:"+p.to[5:7]))
	assert.Equal(t, [3]int{1, 1, 1}, p.leftovers(), "the beginning of a key selects nothing")
	assert.Equal(t, "2 messages deleted\n", offline("inbox", "purge", p.data, p.to))
	assert.Zero(t, p.leftovers())
}
