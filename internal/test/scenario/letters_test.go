//go:build long || medium

package scenario

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

var producerID, workerID = testenv.NumberedIdentity(5), testenv.NumberedIdentity(6)

// A layout has two places to connect to. They are one relay, two nodes of a cluster, or two relays of a mesh.
type layout struct {
	*testing.T
	near, far transport.Dialer
	isMesh    bool
}

func eachLayout(t *testing.T, test func(*layout)) {
	for _, name := range []string{"relay", "relay on disk", "cluster", "mesh", "mesh on disk"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &layout{T: t, isMesh: strings.HasPrefix(name, "mesh")}
				isOnDisk := strings.HasSuffix(name, "on disk")
				switch {
				case name == "cluster":
					db := clustertest.New()
					l.near = l.serve(&relay.Server{Cluster: db.Node()}, brep.Dialect{Identity: testenv.NumberedIdentity(200)})
					l.far = l.serve(&relay.Server{Cluster: db.Node()}, brep.Dialect{Identity: testenv.NumberedIdentity(200)})
				case l.isMesh:
					l.near = l.serveInMesh(l.newServer(isOnDisk), 200, nil)
					l.far = l.serveInMesh(l.newServer(isOnDisk), 201, l.near)
				default:
					l.near = l.serve(l.newServer(isOnDisk), brep.Dialect{Identity: testenv.NumberedIdentity(200)})
					l.far = l.near
				}
				l.settle()
				test(l)
			})
		})
	}
}

func (l *layout) newServer(isOnDisk bool) *relay.Server {
	if !isOnDisk {
		return &relay.Server{Inbox: inbox.NewMemory(nil), State: inbox.NewMemoryState(nil)}
	}
	db, err := disk.Open(l.TempDir(), &disk.Options{Logger: quiet})
	require.NoError(l, err)
	l.Cleanup(func() { _ = db.Close() })
	return &relay.Server{Inbox: db.Inbox(), State: db.State()}
}

func (l *layout) serve(s *relay.Server, d brep.Dialect) transport.Dialer {
	s.Logger = quiet
	d.Durable = true
	l.Cleanup(func() { _ = s.Close() })
	require.NoError(l, s.Ready())
	return func(context.Context) (transport.Conn, error) { return s.Dial(d), nil }
}

// serveInMesh starts a relay, which links with peer unless that is nil.
func (l *layout) serveInMesh(s *relay.Server, number byte, peer transport.Dialer) transport.Dialer {
	config := &mesh.Config{
		Identity: testenv.NumberedIdentity(number), Admission: mesh.Open{}, State: s.State, Logger: quiet,
		Advertise: fmt.Sprintf("ws://%d.example", number), Durable: inbox.IsDurable(s.Inbox, true),
		Dial: func(ctx context.Context, _ string, _ *net.Dialer) (transport.Conn, error) {
			if peer == nil {
				return nil, net.ErrClosed
			}
			return peer(ctx)
		},
	}
	if peer != nil {
		config.Peers = []mesh.Peer{{Address: "ws://200.example"}}
	}
	m := mesh.New(config)
	s.Mesh = m
	dial := l.serve(s, brep.Dialect{Identity: config.Identity, Mesh: m, Advertise: config.Advertise})
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(l.Context(), s) })
	l.Cleanup(running.Wait)
	synctest.Wait()
	return dial
}

func (l *layout) settle() {
	time.Sleep(20 * time.Second)
	synctest.Wait()
}

func (l *layout) connect(dial transport.Dialer, config client.Config) *client.Client {
	config.Dial, config.Logger = dial, quiet
	c, err := client.New(l.Context(), &config)
	require.NoError(l, err)
	l.Cleanup(func() { _ = c.Close() })
	l.settle()
	return c
}

func (l *layout) send(c *client.Client, to *crypto.Identity, text string, options ...client.SendOption) {
	l.Helper()
	_, err := c.Send(l.Context(), to.Public(), client.Text(text), options...)
	require.NoError(l, err)
}

// read returns the texts of the letters that arrive within a minute.
func (l *layout) read(c *client.Client) (texts []string) {
	ctx, cancel := context.WithTimeout(l.Context(), time.Minute)
	defer cancel()
	for letter, err := range c.Messages(ctx) {
		if err == nil {
			texts = append(texts, letter.Text())
		}
	}
	return texts
}

var jobKey = client.IdempotencyKey("job")

// loseJob leaves a job at the relay that the worker cannot read, and of which the producer no longer has the content.
func (l *layout) loseJob() (producer, worker *client.Client, withNewStore client.Config) {
	require.NoError(l, l.connect(l.far, client.Config{Identity: workerID, Store: inbox.NewMemoryState(nil)}).Close())
	producer = l.connect(l.near, client.Config{Identity: producerID})
	l.send(producer, workerID, "job", jobKey, client.Until(client.Stored))
	require.NoError(l, producer.Close())

	withNewStore = client.Config{Identity: workerID, Store: inbox.NewMemoryState(nil)}
	worker = l.connect(l.far, withNewStore)
	revoked := make(chan error, 10)
	trace := &client.Trace{Revoked: func(_ crypto.PublicKey, _ client.Receipt, err error) { revoked <- err }}
	producer = l.connect(l.near, client.Config{Identity: producerID, Trace: trace})
	require.Len(l, revoked, 1)
	require.ErrorIs(l, <-revoked, client.ErrUnreadable)
	return producer, worker, withNewStore
}

func TestResendReplacesAnUnreadableJob(t *testing.T) {
	for _, worker := range []string{"online", "offline", "slow", "restarts"} {
		t.Run(worker, func(t *testing.T) {
			eachLayout(t, func(l *layout) {
				producer, w, withNewStore := l.loseJob()
				if worker == "offline" {
					require.NoError(l, w.Close())
					l.settle()
				}
				l.send(producer, workerID, "job", jobKey)
				l.send(producer, workerID, "next")
				if worker == "slow" {
					l.settle() // the relay stores copies of what is not acknowledged
				}
				if worker != "online" {
					require.NoError(l, w.Close())
					l.settle()
					require.NoError(l, producer.Close()) // or it would answer another notice
					w = l.connect(l.far, withNewStore)
				}
				require.ElementsMatch(l, []string{"job", "next"}, l.read(w))
			})
		})
	}
}

type slowState struct{ inbox.State }

func (s slowState) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	time.Sleep(200 * time.Millisecond)
	return s.State.Get(ctx, bucket, key)
}

// The relay stores a copy of a job that is not acknowledged for 10 s. The next job gets into the inbox while the relay is
// still finding out that this copy replaces an entry.
func TestLateReplacementHidesNoLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &layout{T: t}
		server := &relay.Server{Inbox: inbox.NewMemory(nil), State: slowState{inbox.NewMemoryState(nil)}}
		l.near = l.serve(server, brep.Dialect{Identity: testenv.NumberedIdentity(200)})
		l.far = l.near
		producer, worker, _ := l.loseJob()
		l.send(producer, workerID, "job", jobKey)
		time.Sleep(10*time.Second + 100*time.Millisecond)
		l.send(producer, workerID, "next", client.Until(client.Stored))
		l.settle()
		require.Equal(t, []string{"job", "next"}, l.read(worker))
		require.Zero(t, worker.Stats().Repeats)
	})
}

func TestReplicasHearTheResultOfOneKey(t *testing.T) {
	for _, c := range []struct {
		name   string
		apart  time.Duration
		result error
	}{
		{"at once", 0, nil},
		{"in turn", time.Minute, nil},
		{"after the relay has forgotten the first", 15 * time.Minute, nil},
		{"discarded", time.Minute, client.ErrDiscarded},
	} {
		t.Run(c.name, func(t *testing.T) {
			eachLayout(t, func(l *layout) {
				worker := l.connect(l.far, client.Config{Identity: workerID})
				var replicas []*client.Client
				for range 3 {
					replicas = append(replicas, l.connect(l.near, client.Config{Identity: producerID, SharedIdentity: true}))
				}
				ctx, cancel := context.WithTimeout(l.Context(), time.Hour)
				defer cancel()
				var sending, handling sync.WaitGroup
				for i, replica := range replicas {
					time.Sleep(c.apart)
					sending.Go(func() {
						_, err := replica.Send(ctx, workerID.Public(), client.Text("job"), jobKey, client.Until(client.Read))
						assert.ErrorIs(l, err, c.result, "replica %d", i)
					})
				}
				l.settle()
				handling.Go(func() { _ = worker.Handle(ctx, func(context.Context, *client.Letter) error { return c.result }) })
				sending.Wait()
				cancel()
				handling.Wait()
			})
		})
	}
}

func TestFollowerLeavesLettersInOrder(t *testing.T) {
	eachLayout(t, func(l *layout) {
		reader := client.Config{Identity: workerID, SharedIdentity: true}
		c := l.connect(l.far, reader)
		if !l.isMesh { // or it would have the role
			require.NoError(l, c.Close())
		}
		writer := l.connect(l.near, client.Config{Identity: producerID})
		follower := l.connect(l.near, client.Config{
			Identity: workerID, SharedIdentity: true, GroupsOnly: true, Store: inbox.NewMemoryState(nil),
		})
		l.send(follower, producerID, "hello") // from now on, a short letter may be an answer
		for i := range 6 {
			padding := strings.Repeat(" ", i%2*8000)
			l.send(writer, workerID, fmt.Sprint(i)+padding, client.NoWait())
		}
		l.settle()
		if !l.isMesh {
			c = l.connect(l.far, reader)
		}
		require.Equal(l, "012345", strings.ReplaceAll(strings.Join(l.read(c), ""), " ", ""))
	})
}
