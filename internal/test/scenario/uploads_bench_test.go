//go:build long || medium

package scenario_test

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/node"
)

var storedFiles = flag.Int("files", 2000, "stored files in BenchmarkUploads")

// BenchmarkUploads lists and erases the files of a user who has half of those in a disk store, first among a tenth of
// -files and then among all. It compares the memory that this takes, and a chat's latency with that at the idle relay.
func BenchmarkUploads(b *testing.B) {
	for b.Loop() {
		few, many := measureUploads(b, *storedFiles/10), measureUploads(b, *storedFiles)
		idle := many["idle"]
		b.ReportMetric(idle.postP99.Seconds()*1000, "idle-post-p99-ms")
		for _, name := range []string{"list", "erase"} {
			m := many[name]
			b.ReportMetric(m.took.Seconds(), name+"-s")
			b.ReportMetric(float64(m.heapGrowth)/1024, name+"-KiB")
			b.ReportMetric(float64(m.heapGrowth)/float64(max(few[name].heapGrowth, 1)), name+"-KiB/tenth")
			b.ReportMetric(float64(m.postP99)/float64(idle.postP99), name+"-post-p99/idle")
			b.ReportMetric(m.slowestPost.Seconds()*1000, name+"-post-max-ms")
		}
	}
}

type anyToken struct{}

func (anyToken) Authenticate(context.Context, relay.Credentials) (relay.Permit, error) {
	return relay.Permit{}, nil
}

func measureUploads(b *testing.B, count int) map[string]impact {
	ctx, quiet := b.Context(), slog.New(slog.DiscardHandler)
	db, err := disk.Open(b.TempDir(), nil)
	require.NoError(b, err)
	defer db.Close()
	n, err := node.New(node.Config{Identity: testenv.Identity(b), Store: db, Access: anyToken{}, Logger: quiet})
	require.NoError(b, err)
	defer n.Close()
	var user *client.Client
	for i := range byte(2) {
		identity := testenv.NumberedIdentity(i + 1)
		user, err = client.New(ctx, &client.Config{Identity: identity, Dial: n.Dialer("brep"), Logger: quiet})
		require.NoError(b, err)
		defer user.Close()
		_, err = files.Put(ctx, user, strings.NewReader("photo"), nil)
		require.NoError(b, err)
	}
	multiplyItems(b, db.State(), "file-uploaders", count/2)
	multiplyItems(b, db.State(), "files", count/2)
	group, err := user.NewGroup(ctx)
	require.NoError(b, err)
	chat, err := history.Open(ctx, group, "chat", nil)
	require.NoError(b, err)
	require.NoError(b, chat.Append(ctx, []byte("warm-up")))

	filter := admin.UploadFilter{Uploader: testenv.NumberedIdentity(1).Public()}
	results := make(map[string]impact)
	results["idle"] = measureImpact(b, chat, func() { time.Sleep(time.Second) })
	const listings = 20 // one is too short for enough samples
	listing := measureImpact(b, chat, func() {
		for range listings {
			list, err := n.Admin().Uploads(ctx, filter, 1000)
			assert.NoError(b, err)
			assert.Equal(b, count/2, list.Total)
		}
	})
	listing.took /= listings
	results["list"] = listing
	results["erase"] = measureImpact(b, chat, func() {
		erased, err := n.Admin().EraseUploads(ctx, filter)
		assert.NoError(b, err)
		assert.Equal(b, count/2, erased.Files)
	})
	return results
}

// multiplyItems copies each item of a bucket under other ids, which is far quicker than uploading. The copies have no segments.
func multiplyItems(b *testing.B, state inbox.State, bucket string, factor int) {
	var originals []inbox.Item
	for item, err := range state.Range(b.Context(), bucket, "") {
		require.NoError(b, err)
		originals = append(originals, item)
	}
	const writers = 64 // which share their syncs
	var wg sync.WaitGroup
	for writer := range writers {
		wg.Go(func() {
			for i := writer + 1; i < factor; i += writers {
				for _, item := range originals {
					id := sha256.Sum256(fmt.Append(nil, item.Key, i))
					assert.NoError(b, state.Put(b.Context(), bucket, string(id[:16]), item.Value))
				}
			}
		})
	}
	wg.Wait()
}

// An impact is what an operation has cost the process and a chat.
type impact struct {
	took, postP99, slowestPost time.Duration
	heapGrowth                 uint64 // at its peak, in bytes that have survived a collection
}

func measureImpact(b *testing.B, chat *history.Log, operation func()) impact {
	running, stop := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	repeat := func(pause time.Duration, f func()) {
		wg.Go(func() {
			for f(); running.Err() == nil; f() {
				time.Sleep(pause)
			}
		})
	}
	runtime.GC() // a sync.Pool needs two collections
	before := liveHeap()
	peak := before
	var posts []time.Duration
	repeat(50*time.Millisecond, func() { peak = max(peak, liveHeap()) })
	repeat(10*time.Millisecond, func() {
		began := time.Now()
		assert.NoError(b, chat.Append(b.Context(), []byte("hello")))
		posts = append(posts, time.Since(began))
	})
	began := time.Now()
	operation()
	took := time.Since(began)
	stop()
	wg.Wait()
	slices.Sort(posts)
	return impact{took: took, postP99: posts[len(posts)*99/100], slowestPost: posts[len(posts)-1], heapGrowth: peak - before}
}

func liveHeap() uint64 {
	runtime.GC()
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
