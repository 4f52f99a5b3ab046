//go:build (long || medium) && unix

package main

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	jobs "github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// A deadJob is a line of sotto dead --json.
type deadJob struct {
	From, ID, Cause, Text, Name string
	Data                        []byte
}

func (u *user) deadJobs(flags ...string) (jobs []deadJob) {
	u.t.Helper()
	for line := range strings.Lines(u.succeeds(append([]string{"dead", "--json"}, flags...)...).out) {
		var job deadJob
		require.NoError(u.t, json.Unmarshal([]byte(line), &job))
		jobs = append(jobs, job)
	}
	return jobs
}

// works runs a worker for a minute.
func (u *user) works(args ...string) result {
	u.t.Helper()
	worker := u.start("", args...)
	time.Sleep(time.Minute)
	worker.cancel()
	return worker.exits(0)
}

func TestPoolCountsAttemptsAcrossWorkers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("send", bob.address, "-m", "bad")
		first := bob.start("", recvFailingOn(`*'"bad"'*`, "--pool")...)
		first.wants(&first.errOut, `\(exit status 7\); attempt 3 of 10 follows in 4s`)
		ann.succeeds("send", bob.address, "-m", "good")
		first.wants(&first.out, "good")
		first.cancel()
		assert.Equal(t, "bad1 bad2 good1 ", attemptsIn(first.exits(0).out))

		second := bob.works(recvFailingOn(`*'"bad"'*`, "--pool", "--max-attempts=3")...)
		assert.Equal(t, "bad3 ", attemptsIn(second.out))
		assert.Contains(t, second.errOut, "it is dead")
		dead := bob.deadJobs()
		require.Len(t, dead, 1)
		assert.Equal(t, deadJob{From: ann.address, ID: dead[0].ID, Cause: "failed", Text: "bad"}, dead[0])

		assert.Equal(t, dead[0].ID+": revived\n", bob.succeeds("dead", "revive", dead[0].ID).out)
		assert.Equal(t, "bad1 ", attemptsIn(bob.works("recv", "--pool", "--exec", "cat").out))
		assert.Empty(t, bob.deadJobs())
	})
}

func TestPoolBuriesWhatItCannotTake(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv", "--state")
		ann.succeeds("send", bob.address, "--signed", "-m", "\x1b[2J\nunsealed"+strings.Repeat("é", 300))
		ann.succeeds("send", bob.address, fileWith(t, "content"))
		got := bob.works("recv", "--pool", "--max-attempts=1", "--max-file=0", "--exec", "cat")
		assert.Empty(t, got.out)
		assert.Contains(t, got.errOut, "is not sealed")
		assert.Contains(t, got.errOut, "--max-file 0 refuses all files")

		dead := bob.deadJobs()
		require.Len(t, dead, 2)
		assert.Equal(t, deadJob{From: ann.address, ID: dead[0].ID, Cause: "unsealed"}, dead[0])
		file := deadJob{From: ann.address, ID: dead[1].ID, Cause: "failed", Name: "file", Data: []byte("content")}
		assert.Equal(t, file, dead[1])
		text := bob.succeeds("dead").out
		assert.Regexp(t, `^\w{32} unsealed .* \[signed\] .*: \\x1b\[2J\n    unsealedé{187}… \(613 bytes\)\n`, text)
		assert.Regexp(t, `\n\w{32} failed .*: file of 7 bytes, "file"\n$`, text)

		bob.succeeds("dead", "revive", "--all")
		assert.Equal(t, 2, strings.Count(bob.works("recv", "--pool", "--unsealed", "--exec", "cat").out, "\n"))
		bob.has("file", []byte("content"))
	})
}

func TestDeadShowsTheSubjectOfAJob(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		c, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: ann.dial, Relay: &ann.relayKey})
		require.NoError(t, err)
		defer c.Close()
		to, err := crypto.ParsePublicKey(bob.address)
		require.NoError(t, err)
		header := jobs.WithHeader(map[string][]string{"trace": {"1"}})
		require.NoError(t, jobs.New(c, nil, nil).Submit(t.Context(), to, "ship\x1b", []byte("order-1"), header))
		bob.works("recv", "--pool", "--max-attempts=1", "--exec", "false")
		assert.Regexp(t, `: "ship\\x1b" order-1\n$`, bob.succeeds("dead").out)
		listed := bob.succeeds("dead", "--json").out
		assert.Contains(t, listed, `"text":"order-1"`)
		assert.Contains(t, listed, `"subject":"ship\u001b","header":{"Trace":["1"]}`)
	})
}

func TestDeadChangesOnlyWhatIsNamed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		slow := relaytest.Faults{Delay: 10 * time.Millisecond} // so that no discard overtakes the relay's receipt
		bob.net.Set(slow, slow)
		worker := bob.start("", "recv", "--pool", "--max-attempts=1", "--exec", "false")
		time.Sleep(time.Second)
		to, err := crypto.ParsePublicKey(bob.address)
		require.NoError(t, err)
		config := &client.Config{Identity: testenv.Identity(t), Dial: ann.dial, Logger: slog.New(slog.DiscardHandler)}
		stranger, err := client.New(t.Context(), config)
		require.NoError(t, err)
		defer stranger.Close()
		for _, text := range []string{"a", "b", "c"} {
			ann.succeeds("send", bob.address, "-m", text)
		}
		time.Sleep(time.Second) // a pool serves waiting senders in turn
		_, err = stranger.Send(t.Context(), to, client.Text("d"))
		require.NoError(t, err)
		time.Sleep(time.Second)
		dead := bob.deadJobs()
		require.Len(t, dead, 4)
		assert.Equal(t, dead[:3], bob.deadJobs("--from", ann.address))

		missing := strings.Repeat("0", 32)
		assert.Contains(t, bob.fails("dead", "delete", dead[0].ID, missing).errOut, "nothing was changed")
		assert.Contains(t, bob.fails("dead", "delete", dead[3].ID, "--from", ann.address).errOut, "there is no dead job")
		assert.JSONEq(t, `{"from":"`+ann.address+`","id":"`+dead[0].ID+`","status":"deleted"}`,
			bob.succeeds("dead", "delete", "--json", dead[0].ID, dead[0].ID).out)
		assert.Equal(t, dead[1:], bob.deadJobs())
		bob.succeeds("dead", "delete", "--all", "--from", ann.address)
		assert.Equal(t, dead[3:], bob.deadJobs())
		assert.Empty(t, worker.done, "the worker keeps running")
	})
}

func TestDeadRefusesAnAmbiguousID(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("send", bob.address, "-m", "job")
		bob.works("recv", "--pool", "--max-attempts=1", "--exec", "false")
		key, err := crypto.ParsePublicKey(bob.address)
		require.NoError(t, err)
		for e, err := range bob.relay.inbox.Entries(t.Context(), poolstore.DeadOf(relay.KeyAddress(key)), 0) {
			require.NoError(t, err)
			twin := *e
			twin.From = relay.KeyAddress(testenv.Identity(t).Public())
			bob.relay.inbox.Put(t.Context(), &twin, inbox.Quota{}, func(inbox.Result) {})
			break
		}
		dead := bob.deadJobs()
		require.Len(t, dead, 2)

		assert.Contains(t, bob.fails("dead", "delete", dead[0].ID).errOut, "choose one with --from")
		bob.succeeds("dead", "delete", dead[0].ID, "--from", ann.address)
		assert.Equal(t, dead[1:], bob.deadJobs())
	})
}

func TestPoolAndOrdinaryRecvExcludeEachOther(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ordinary := bob.start("", "recv", "--follow")
		time.Sleep(time.Second)
		worker := bob.start("", "recv", "--pool", "--exec", "cat")
		worker.wants(&worker.errOut, "this worker gets no jobs until")
		ordinary.end()
		time.Sleep(time.Second)

		for _, shared := range []string{"off", "on"} {
			bob.succeeds("device", "shared", shared)
			time.Sleep(time.Minute) // the worker logs in again
			for _, args := range [][]string{{"recv"}, {"recv", "--follow"}, {"recv", "--exec", "cat"}} {
				assert.Regexp(t, `^sotto: this identity's mail goes to a pool of workers; .*\n$`, bob.fails(args...).errOut, args)
			}
		}
		ann.succeeds("send", bob.address, "-m", "job")
		worker.wants(&worker.out, `"job"`)
	})
}

func TestPoolUsage(t *testing.T) {
	t.Parallel()
	home(t)
	for line, want := range map[string]string{
		"recv --pool":                             "--pool requires --exec",
		"recv --max-attempts=3 --exec cat":        "--max-attempts requires --pool",
		"recv --pool --max-attempts=0 --exec cat": "at least 1",
		"recv --pool --idle=1s --exec cat":        "runs until it is interrupted",
		"recv --pool --timeout=1s --exec cat":     "runs until it is interrupted",
		"recv --pool --follow=false --exec cat":   "runs until it is interrupted",
		"dead delete":                             "or --all",
		"dead revive --all 00":                    "or --all",
		"dead revive 00":                          "invalid ID",
		"dead list 00":                            "takes no arguments",
	} {
		got := sottoIn(t, "", environment{"SOTTO_RELAY": "ws://127.0.0.1:0"}, strings.Fields(line)...)
		assert.Equal(t, cli.ExitUsage, got.code, line)
		assert.Contains(t, got.errOut, want, line)
	}
}
