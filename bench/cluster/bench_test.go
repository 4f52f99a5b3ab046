//go:build unix

package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/natstest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/transport/ws"
)

// BenchmarkPipelined sends 1:1 messages with receipts and acknowledgements between 48 pairs.
func BenchmarkPipelined(b *testing.B) {
	const pairs, window = 48, 32
	db := durableDatabase(b)
	start := func(t *target) func(figures) float64 {
		var all []*conversation
		for i := range pairs {
			all = append(all, startConversation(b, t, i, window))
		}
		return func(f figures) float64 {
			return t.rate(f, "msgs", func() int {
				return inParallel(pairs, func(i int) int { return pipeline(b, all[i].done, all[i].send) })
			})
		}
	}
	cluster, single := clusterTarget(b, "cluster", db), singleTarget(b)
	onCluster, onSingle, put := start(cluster), start(single), plainPuts(b, db)
	reportMedians(b, func(f figures) {
		rate := onCluster(f)
		f["cluster/single"] = rate / onSingle(f)
		begin := time.Now()
		f["puts/s"] = float64(inParallel(64, func(int) int { return repeat(put) })) / time.Since(begin).Seconds()
		f["cluster/puts"] = rate / f["puts/s"]
	})
}

// BenchmarkLatency measures the time from sending a lone message to its arrival on another node.
func BenchmarkLatency(b *testing.B) {
	db := durableDatabase(b)
	oneWay := func(t *target) func() time.Duration {
		c := startConversation(b, t, 0, 1)
		return func() time.Duration {
			start := time.Now()
			c.send()
			await(b, c.done)
			return c.arrived.Load().Sub(start)
		}
	}
	put := plainPuts(b, db)
	steps := map[string]func() time.Duration{
		"cluster-µs": oneWay(clusterTarget(b, "cluster", db)),
		"single-µs":  oneWay(singleTarget(b)),
		"put-µs":     func() time.Duration { start := time.Now(); put(); return time.Since(start) },
	}
	reportMedians(b, func(f figures) {
		times := map[string][]float64{}
		repeat(func() bool {
			for unit, step := range steps {
				time.Sleep(10 * time.Millisecond) // until the previous message has been deleted
				times[unit] = append(times[unit], step().Seconds()*1e6)
			}
			return true
		})
		for unit := range steps {
			f[unit] = median(times[unit])
		}
		f["cluster/put"] = f["cluster-µs"] / f["put-µs"]
	})
}

// BenchmarkFanOut publishes to 500 subscribers, who are spread over the nodes.
func BenchmarkFanOut(b *testing.B) {
	cluster, single := clusterTarget(b, "cluster", durableDatabase(b)), singleTarget(b)
	onCluster, onSingle := startFanOut(b, cluster, 500), startFanOut(b, single, 500)
	reportMedians(b, func(f figures) {
		f["cluster/single"] = cluster.rate(f, "deliveries", onCluster) / single.rate(f, "deliveries", onSingle)
	})
}

// BenchmarkChannel sends through one channel between two nodes. The CPU times omit the NATS server.
func BenchmarkChannel(b *testing.B) {
	db := durableDatabase(b)
	nats := clusterTarget(b, "nats", db, "--cluster-nats", natstest.Start(b).URL)
	bus, single := clusterTarget(b, "bus", db), singleTarget(b)
	servetest.Eventually(b, "the nodes have reached NATS", func() bool { return nats.metric(b, "sotto_cluster_nats_connected") == 3 })
	for name, size := range map[string]int{"1KiB": messageSize, "64KiB": 64 << 10} {
		b.Run(name, func(b *testing.B) {
			overNATS, overBus, onSingle := startChannels(b, nats, size), startChannels(b, bus, size), startChannels(b, single, size)
			reportMedians(b, func(f figures) {
				const received, fallbacks = "sotto_cluster_nats_received_total", "sotto_cluster_nats_fallbacks_total"
				carried, missed := -nats.metric(b, received), -nats.metric(b, fallbacks)
				base := single.rate(f, "msgs", onSingle)
				f["nats/single"] = nats.rate(f, "msgs", overNATS) / base
				f["bus/single"] = bus.rate(f, "msgs", overBus) / base
				for _, name := range []string{"single", "nats", "bus"} {
					f[name+"-MB/s"] = f[name+"-msgs/s"] * float64(size) / 1e6
				}
				carried, missed = carried+nats.metric(b, received), missed+nats.metric(b, fallbacks)
				require.Positive(b, carried, "batches over NATS")
				f["nats-batches-%"] = 100 * carried / (carried + missed)
			})
		})
	}
}

// startChannels returns a load that opens a channel, fills it, and waits for the last message.
func startChannels(b *testing.B, t *target, size int) (load func() int) {
	alice := servetest.Connect(b, testenv.Identity(b), ws.Dialer(t.node(0).URL(), nil))
	bob := servetest.Connect(b, testenv.Identity(b), ws.Dialer(t.node(1).URL(), nil))
	dialer := channel.New(alice.Client, nil)
	listener, err := channel.New(bob.Client, nil).Listen(b.Context(), "sink", channel.Allow(alice.Key))
	require.NoError(b, err)
	return func() int {
		ctx, cancel := context.WithTimeout(b.Context(), *sampleTime+servetest.Patience)
		defer cancel()
		out, err := dialer.Dial(ctx, bob.Key, "sink")
		require.NoError(b, err)
		defer out.Abort()
		total := make(chan int, 1)
		go func() {
			message, n := noise(size), uint64(0)
			total <- repeat(func() bool {
				binary.BigEndian.PutUint64(message, n)
				n++
				return out.Send(ctx, message) == nil
			})
			_ = out.CloseWrite()
		}()
		in, err := listener.Accept(ctx)
		require.NoError(b, err)
		defer in.Abort()
		for n := 0; ; n++ {
			message, err := in.Receive(ctx)
			if err == io.EOF {
				require.Equal(b, <-total, n)
				return n
			}
			if err != nil || len(message) != size || binary.BigEndian.Uint64(message) != uint64(n) {
				b.Fatalf("message %d is wrong or missing: %v", n, err)
			}
		}
	}
}

// BenchmarkLogins has 64 clients connect, log in with keys that the relay knows, and disconnect.
func BenchmarkLogins(b *testing.B) {
	const clients, keys = 64, 16 // keys of each client
	cluster, single := clusterTarget(b, "cluster", durableDatabase(b)), singleTarget(b)
	ids := make([]*crypto.Identity, clients*keys)
	for i := range ids {
		ids[i] = testenv.Identity(b)
	}
	visit := func(t *target, client, n int) bool {
		c, err := login(b.Context(), t.node(client+n), ids[client*keys+n%keys])
		return assert.NoError(b, err) && c.Close() == nil
	}
	for n := range keys {
		inParallel(clients, func(client int) int { visit(cluster, client, n); visit(single, client, n); return 0 })
	}
	rate := func(f figures, t *target) float64 {
		return t.rate(f, "logins", func() int {
			return inParallel(clients, func(client int) int {
				n := 0
				return repeat(func() bool { n++; return visit(t, client, n) })
			})
		})
	}
	reportMedians(b, func(f figures) { f["cluster/single"] = rate(f, cluster) / rate(f, single) })
}

// BenchmarkIdleMemory adds 900 idle connections in each round, and measures the growth of memory.
func BenchmarkIdleMemory(b *testing.B) {
	const connections = 900
	cluster, single := clusterTarget(b, "cluster", durableDatabase(b)), singleTarget(b)
	perConnection := func(f figures, t *target) float64 {
		inUseBefore, liveBefore := t.memory(b)
		crowd(b, t.nodes, connections, func(_ *brepclient.Client, f *frame.Brep) { unexpected(b, f) })
		time.Sleep(*sampleTime / 3) // until the sessions have looked into their inboxes
		inUse, live := t.memory(b)
		f[t.name+"-B/conn"] = (inUse - inUseBefore) / connections
		f[t.name+"-live-B/conn"] = (live - liveBefore) / connections
		return f[t.name+"-B/conn"]
	}
	reportMedians(b, func(f figures) {
		f["cluster/single"] = perConnection(f, cluster) / perConnection(f, single)
		f["live-cluster/single"] = f["cluster-live-B/conn"] / f["single-live-B/conn"]
	})
}

// BenchmarkFailover measures the time from the failure of a node until one of its clients has
// logged in at another node and received a message there.
func BenchmarkFailover(b *testing.B) {
	const lease = 4 * time.Second
	cluster := clusterTarget(b, "cluster", durableDatabase(b), "--cluster-lease", lease.String())
	failing, other := cluster.nodes[0], cluster.nodes[1]
	sender := stay(b, cluster.nodes[2], testenv.Identity(b), func(_ *brepclient.Client, f *frame.Brep) { unexpected(b, f) })
	outage := func(signal syscall.Signal) float64 {
		id := testenv.Identity(b)
		old, err := login(b.Context(), failing, id)
		require.NoError(b, err)
		time.Sleep(rand.N(lease / 5)) // to any moment between two renewals
		start := time.Now()
		failing.Signal(signal)
		arrived, message := make(chan struct{}, 1), directMessage(id.Public())
		stay(b, other, id, func(_ *brepclient.Client, f *frame.Brep) {
			if bytes.Equal(f.Payload, message.Payload) {
				complete(b, arrived)
			}
		})
		require.NoError(b, sender.Send(b.Context(), message))
		await(b, arrived)
		took := time.Since(start)
		failing.Kill()
		_ = old.Close()
		failing.Start()
		return took.Seconds() / lease.Seconds()
	}
	reportMedians(b, func(f figures) {
		f["kill/lease"], f["freeze/lease"] = outage(syscall.SIGKILL), outage(syscall.SIGSTOP)
	})
}

// BenchmarkRecheck measures how long two nodes take to look into the inboxes of all their sessions
// after a third was killed. Every 30th inbox has a message that nobody has announced, so the last of
// these arrives near the end.
func BenchmarkRecheck(b *testing.B) {
	const sessions, stride = 3000, 30
	db := durableDatabase(b)
	cluster := clusterTarget(b, "cluster", db)
	leaving := cluster.nodes[2]
	store := openDatabase(b, db, leaving.Args[slices.Index(leaving.Args, "--cluster-schema")+1]).Inbox()
	arrived := make(chan time.Time, sessions)
	keys := crowd(b, cluster.nodes[:2], sessions, func(*brepclient.Client, *frame.Brep) { arrived <- time.Now() })
	reportMedians(b, func(f figures) {
		time.Sleep(*sampleTime / 3) // until the previous look into the inboxes has ended
		for _, i := range rand.Perm(sessions)[:sessions/stride] {
			put(b, store, &inbox.Entry{To: inboxOf(keys[i]), Data: directMessage(keys[i]).Append(nil)})
		}
		require.Empty(b, arrived, "messages have arrived before the kill")
		start := time.Now()
		leaving.Kill()
		var last time.Time
		for range sessions / stride {
			last = await(b, arrived)
		}
		f["total-ms"] = last.Sub(start).Seconds() * 1e3
		f["µs/session"] = last.Sub(start).Seconds() * 1e6 / sessions
		leaving.Start()
	})
}
