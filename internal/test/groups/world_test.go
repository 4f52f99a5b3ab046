//go:build long || medium

package groups

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
)

// A world is a relay or a cluster, and some people with one group, in a synctest bubble.
type world struct {
	record
	t    *testing.T
	dice sim.Dice // of the test's goroutine

	limits  relay.Limits
	hosts   []*host
	people  []*person // the first is the owner
	devices []*device
	groupID crypto.GroupID

	background sync.WaitGroup
}

// A host runs a relay, or a node of a cluster.
type host struct {
	sim.Relay
	name     string
	outage   sim.Outage        // of its database
	database node.Store        // nil in a cluster
	member   *clustertest.Node // nil outside a cluster
	faulting sync.Mutex
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, dice: sim.NewDice(seed)}
	w.Journal = sim.NewJournal(t, *trace)
	w.calling = make(chan *device)
	if w.dice.OneIn(2) { // so that small bursts overflow, which saves time
		w.limits.OutboxMessages = 16
		w.limits.OutboxBytes = 64 << 10
	}
	if w.dice.OneIn(3) {
		w.addCluster()
	} else {
		w.addRelay()
	}
	for i := range 3 + w.dice.IntN(3) {
		w.addPerson(i)
	}
	w.Note("%d relays, with outboxes of %d messages", len(w.hosts), w.limits.OutboxMessages)
	return w
}

func (w *world) addRelay() {
	h := &host{name: "the relay"}
	database := faulty.NewDatabase(&h.outage)
	h.database = database
	w.stored = database.ReliableInbox()
	w.hosts = append(w.hosts, h)
}

func (w *world) addCluster() {
	shared := clustertest.New()
	w.stored = shared.Node().Inbox()
	for i := range 2 {
		w.hosts = append(w.hosts, &host{name: fmt.Sprint("node", i), member: shared.Node()})
	}
}

func (w *world) startHost(h *host) {
	config := node.Config{Identity: testenv.NumberedIdentity(200), Store: h.database, Limits: w.limits, Logger: w.Logger(h.name)}
	if h.member != nil {
		config.Cluster = h.member
	}
	h.Start(w.t, config)
}

// dialer returns a device's way to the relay. A cluster's load balancer takes its nodes in turn.
func (w *world) dialer(reader crypto.PublicKey) transport.Dialer {
	var turn atomic.Int64
	turn.Store(w.dice.Int64N(2))
	return func(ctx context.Context) (transport.Conn, error) {
		conn, err := w.hosts[int(turn.Add(1))%len(w.hosts)].Dial(ctx)
		if err != nil {
			return nil, err
		}
		return tap{conn, &w.record, reader}, nil
	}
}

func (w *world) owner() *person { return w.people[0] }

func (w *world) groupOf(c *client.Client) *client.Group { return c.Group(w.owner().key, w.groupID) }

// start lets the owner create the group, with some of the people, and then starts all devices.
func (w *world) start() {
	for _, h := range w.hosts {
		w.startHost(h)
	}
	ctx := w.t.Context()
	config := w.devices[0].config
	config.Store = w.devices[0].store
	c, err := client.New(ctx, &config)
	require.NoError(w.t, err)
	group, err := c.NewGroup(ctx)
	require.NoError(w.t, err)
	w.groupID = group.ID()
	_, err = history.Open(ctx, group, logName, nil)
	require.NoError(w.t, err)
	require.NoError(w.t, c.SyncGroups(ctx))
	require.NoError(w.t, c.Close())
	w.watchRosters(roster.Address(group.Owner(), group.ID()))

	for _, d := range w.devices {
		d.start()
	}
	founder := w.devices[0].current()
	for _, p := range w.people[1:] {
		if !w.dice.OneIn(3) {
			founder.add(p)
		}
	}
	founder.setAdmins(w.dice)
	for _, d := range w.devices {
		dice := w.dice.Split()
		w.background.Go(func() { d.act(dice) })
	}
}

func (w *world) stop() {
	for _, d := range w.devices {
		d.stop(crash)
	}
	w.background.Wait()
	for _, h := range w.hosts {
		h.Stop(false)
	}
}
