//go:build (long || medium) && unix

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// Three writers append to one document and take snapshots, while they crash and so do the relay's
// processes. Each confirmed entry is read once, or is in a snapshot.
func TestLogsUnderCrashes(t *testing.T) {
	t.Run("memory", func(t *testing.T) { crashLog(t, false, servetest.Serve(t)) })
	t.Run("disk", func(t *testing.T) {
		testenv.Long(t)
		crashLog(t, true, servetest.Serve(t, "--data", t.TempDir()))
	})
	t.Run("postgres", func(t *testing.T) {
		testenv.Long(t)
		crashLog(t, true, servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()))...)
	})
}

func crashLog(t *testing.T, durable bool, nodes ...*servetest.Process) {
	random, crashes := testenv.Rand(t), int64(30)
	if testenv.Quick() {
		crashes = 6
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*servetest.Patience)
	defer cancel()
	owner := servetest.Connect(t, testenv.Identity(t), balanced(0, nodes))
	group, err := owner.NewGroup(ctx)
	require.NoError(t, err)
	log, err := history.Open(ctx, group, "list", &history.Options{Document: true})
	require.NoError(t, err)

	var writers []*logWriter
	for i := range 3 {
		w := &logWriter{t: t, number: i, id: testenv.Identity(t), group: group, nodes: nodes, random: rand.New(rand.NewPCG(random.Uint64(), 0))}
		require.NoError(t, group.Add(ctx, w.id.Public()))
		writers = append(writers, w)
	}
	var lives atomic.Int64
	var running sync.WaitGroup
	for _, w := range writers {
		running.Go(func() {
			for ; lives.Load() < crashes && !t.Failed(); lives.Add(1) {
				w.live(ctx)
			}
		})
	}
	for killedAt := int64(0); durable && lives.Load() < crashes && !t.Failed(); {
		if time.Sleep(testenv.RandDuration(random, 20*time.Millisecond)); lives.Load() >= killedAt+4 {
			node := nodes[random.IntN(len(nodes))]
			node.Kill()
			node.Start()
			killedAt = lives.Load()
		}
	}
	running.Wait()

	newcomer := &logWriter{t: t}
	for _, reader := range append(writers, newcomer) {
		require.NoError(t, reader.catchUp(ctx, log))
		assert.Equal(t, len(reader.items), len(slices.Compact(slices.Sorted(slices.Values(reader.items)))), "duplicates")
		for _, w := range writers {
			require.NotEmpty(t, w.confirmed)
			got := slices.DeleteFunc(slices.Clone(reader.items), func(item string) bool { return !slices.Contains(w.confirmed, item) })
			assert.Equal(t, w.confirmed, got)
		}
	}
	assert.Positive(t, newcomer.snapshots)
}

// A logWriter keeps only its cursor and what it has read across its crashes.
type logWriter struct {
	t      *testing.T
	number int
	id     *crypto.Identity
	group  *client.Group
	nodes  []*servetest.Process
	random *rand.Rand

	cursor    history.Cursor
	items     []string
	written   int
	confirmed []string
	snapshots int // that it has read
}

// live works with a new client, which is closed in the middle of some call.
func (w *logWriter) live(ctx context.Context) {
	c, err := client.New(ctx, &client.Config{
		Identity: w.id, Dial: balanced(w.number%len(w.nodes), w.nodes), Logger: servetest.Quiet,
		BackoffMin: 10 * time.Millisecond, BackoffMax: 100 * time.Millisecond,
	})
	if !assert.NoError(w.t, err) {
		return
	}
	defer c.Close()
	log, err := history.Open(ctx, c.Group(w.group.Owner(), w.group.ID()), "list", &history.Options{Document: true})
	for step, last := 0, 8+w.random.IntN(30); err == nil; step++ {
		if step == last {
			time.AfterFunc(testenv.RandDuration(w.random, 3*time.Millisecond), func() { c.Close() })
		}
		if step%8 == 7 {
			err = w.snapshot(ctx, log)
			continue
		}
		w.written++
		item := fmt.Sprintf("%d.%d", w.number, w.written)
		if err = log.Append(ctx, []byte(item)); err == nil {
			w.confirmed = append(w.confirmed, item)
		}
	}
	assert.ErrorIs(w.t, err, client.ErrClosed)
}

func (w *logWriter) snapshot(ctx context.Context, log *history.Log) error {
	if err := w.catchUp(ctx, log); err != nil {
		return err
	}
	err := log.Snapshot(ctx, w.cursor, []byte(strings.Join(w.items, " ")))
	if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeNotFound {
		return nil // another writer was quicker
	}
	return err
}

func (w *logWriter) catchUp(ctx context.Context, log *history.Log) error {
	for e, err := range log.Read(ctx, w.cursor) {
		if err != nil {
			return err
		}
		assert.False(w.t, e.Gap, "a gap")
		if e.Snapshot {
			w.items = nil
			w.snapshots++
		}
		for _, item := range e.Items {
			w.items = append(w.items, strings.Fields(string(item))...)
		}
		if w.cursor = e.Cursor(); e.CaughtUp {
			break
		}
	}
	return nil
}
