//go:build long || medium

package main

import (
	"context"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// roundTrips returns how many round trips of 100 ms pass on the simulated clock while do runs.
func (u *user) roundTrips(do func()) int {
	const roundTrip = 100 * time.Millisecond
	f := relaytest.Faults{Delay: roundTrip / 2}
	u.net.Set(f, f)
	start := time.Now()
	do()
	return int(time.Since(start) / roundTrip)
}

// numberedFiles creates files with these sizes, whose names are their indexes.
func numberedFiles(t *testing.T, sizes ...int) (paths []string) {
	dir := t.TempDir()
	for i, size := range sizes {
		paths = append(paths, filepath.Join(dir, fmt.Sprint(i)))
		require.NoError(t, os.WriteFile(paths[i], make([]byte, size), 0o600))
	}
	return paths
}

func TestSendDoesNotAwaitEachFile(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"--state=false", "--state"} {
		simulate(t, func(t *testing.T, ann, bob *user) {
			bob.succeeds("recv")
			sizes := make([]int, 30)
			for i := range sizes {
				sizes[i] = 30_000 >> (i % 10) // a small file is sealed sooner, and could overtake
			}
			var sent result
			args := append([]string{"send", state, bob.address}, numberedFiles(t, sizes...)...)
			assert.LessOrEqual(t, ann.roundTrips(func() { sent = ann.succeeds(args...) }), 9)
			receipts, received := strings.Split(sent.out, "\n"), strings.Split(bob.succeeds("recv").out, "\n")
			for i := range sizes {
				assert.Regexp(t, fmt.Sprintf("^%d: stored for ", i), receipts[i])
				assert.Equal(t, fmt.Sprint(i), filepath.Base(received[i]))
			}
		})
	}
}

func TestSendReportsEachFileWhenSomeAreRefused(t *testing.T) {
	t.Parallel()
	simulateWith(t, relay.DialectLimits{InboxSenderBytes: 100_000}, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv")
		var sent result
		args := append([]string{"send", bob.address}, numberedFiles(t, 1, 1, 200_000, 1, 2<<20, 1)...)
		ann.roundTrips(func() { sent = ann.fails(args...) })
		bob.succeeds("recv")
		for _, name := range []string{"0", "1", "2", "3"} {
			_, err := os.Stat(filepath.Join(bob.dir, name))
			assert.Equal(t, err == nil, strings.Contains(sent.out, name+": stored"), name)
			assert.Equal(t, err != nil, strings.Contains(sent.errOut, "sotto: "+name+": "), "%s in %s", name, sent.errOut)
		}
		assert.Contains(t, sent.errOut, "; 4 and any files after it were not sent")
	})
}

func TestSendSaysWhichFilesAreKept(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv")
		ann.throttle(0)
		send := ann.start("", append([]string{"send", "--state", bob.address}, numberedFiles(t, 1, 200_000, 1, 1)...)...)
		send.wants(&send.out, "0: stored")
		time.Sleep(time.Second)
		resume := ann.net.Suspend()
		assert.Equal(t, 3, strings.Count(send.exits(1).errOut, "the message is kept"))
		resume()
		ann.succeeds("recv")
		bob.succeeds("recv")
		assert.Equal(t, []string{"0", "1", "2", "3"}, bob.files())
	})
}

func TestRecvDoesNotWaitForSilence(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		assert.LessOrEqual(t, bob.roundTrips(func() { bob.succeeds("recv") }), 9)
		ann.succeeds("send", bob.address, "-m", "hello")
		assert.LessOrEqual(t, bob.roundTrips(func() { assert.Contains(t, bob.succeeds("recv").out, "hello") }), 11)
		assert.GreaterOrEqual(t, bob.roundTrips(func() { assert.Empty(t, bob.succeeds("recv", "--idle=2s").out) }), 20)
	})
}

// A slowInbox takes longer than --idle to begin reading.
type slowInbox struct{ inbox.Store }

func (s slowInbox) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	time.Sleep(5 * time.Second)
	return s.Store.Entries(ctx, to, from)
}

func TestRecvWaitsForASlowInbox(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv")
		ann.succeeds(append([]string{"send", bob.address}, numberedFiles(t, make([]int, 300)...)...)...) // more than a window
		ann.relay.inbox = slowInbox{ann.relay.inbox}
		ann.relay.skip(0)
		bob.succeeds("recv")
		assert.Len(t, bob.files(), 300)
	})
}

func TestPostUploadsSmallFilesTogether(t *testing.T) {
	t.Parallel()
	simulateLimited(t, relay.Limits{FileBytes: 100_000}, func(t *testing.T, ann, _ *user) {
		dir := t.TempDir()
		ann.relay.configure = func(s *relay.Server) { s.Files = blob.NewDir(dir) }
		ann.relay.skip(0)
		ann.makeTeam()
		paths := numberedFiles(t, slices.Repeat([]int{100}, 16)...)
		assert.Less(t, ann.roundTrips(func() { ann.succeeds(append([]string{"post", "team"}, paths...)...) }), 4*len(paths))
		lines := strings.Split(ann.succeeds("read", "team").out, "\n")
		for i := range paths {
			assert.Contains(t, lines[i], fmt.Sprintf(`the file "%d" `, i))
		}

		failed := ann.fails(append([]string{"post", "team"}, numberedFiles(t, 1, 200_000, 1)...)...)
		assert.Contains(t, failed.errOut, "after 1 stored messages")
		time.Sleep(5 * time.Second) // for the relay's deletions
		segments, err := filepath.Glob(filepath.Join(dir, "*", "*", "*"))
		require.NoError(t, err)
		assert.Len(t, segments, len(paths)+1, "the file after the failure is erased")
	})
}

func TestGroupCommandsDoNotAwaitEachArgument(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, _ *user) {
		const count = 16
		ann.relay.configure = func(s *relay.Server) { s.Inbox = ann.relay.inbox } // this inbox can delete entries of logs
		ann.relay.skip(0)
		ann.makeTeam()
		invite, remove := []string{"group", "invite", "team"}, []string{"group", "delete", "team"}
		for range count {
			invite = append(invite, testenv.Identity(t).Public().String())
			remove = append(remove, ann.succeeds("post", "team", "-m", "x", "--json").field(t, "id"))
		}
		var got result
		assert.Less(t, ann.roundTrips(func() { got = ann.succeeds(remove...) }), 2*count)
		assert.Equal(t, count, strings.Count(got.out, "deleted"))
		assert.Less(t, ann.roundTrips(func() { got = ann.succeeds(invite...) }), 2*count)
		assert.Equal(t, count, strings.Count(got.out, "invited"))
	})
}

func TestSendFailsIfAFileIsRewrittenBeforeItsReceipt(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path := fileWith(t, "new old")
		send := ann.start("", "send", "--until=read", bob.address, path)
		time.Sleep(time.Second)
		require.NoError(t, os.WriteFile(path, []byte("new new"), 0o600))
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Now())) // the file system's clock may not have moved
		bob.succeeds("recv")
		assert.Contains(t, send.exits(1).errOut, "partly rewritten")
	})
}
