//go:build long || medium

package letters

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

type layout string

const (
	oneRelay layout = "one relay"
	inMemory layout = "one relay in memory"
	aCluster layout = "a cluster"
	aMesh    layout = "a mesh"
)

// A world is some relays, producers and workers, in a synctest bubble.
type world struct {
	history
	t    *testing.T
	dice sim.Dice // of the test's goroutine

	durable   bool // the clients have a Store and Config.Durable
	unsealed  bool // some letters are not sealed, and the clients have Config.AcceptUnsealed
	hasPools  bool // each worker is a pool
	layout    layout
	limits    relay.DialectLimits
	hosts     []*host
	meshLinks *relaytest.Network
	producers []*producer
	workers   []*worker
	handlers  []*producer // the workers' devices in their role as senders
	programs  []*program

	exposed     chan *program // a worker whose handler is about to return; see causeFaults
	background  sync.WaitGroup
	disruptions sync.WaitGroup // the faults that handlers cause
}

func newWorld(t *testing.T, seed uint64) *world {
	d := sim.NewDice(seed)
	w := &world{t: t, dice: d, exposed: make(chan *program), layout: sim.Pick(d, oneRelay, oneRelay, inMemory, aCluster, aMesh)}
	w.durable = seed%5 == 4
	w.unsealed = seed%3 == 2
	w.hasPools = hasPools(seed)
	w.history.init(t)
	if d.OneIn(3) {
		w.limits.InboxPerSender = sim.Pick(d, 4, 20, 300)
	}
	if d.OneIn(6) {
		w.limits.InboxMessages = sim.Pick(d, 10, 50)
		w.limits.DropOldest = d.OneIn(2)
	}
	if d.OneIn(5) {
		w.limits.InboxSenderBytes = sim.Pick[int64](d, 16<<10, 200<<10)
	}
	if d.OneIn(6) {
		w.limits.InboxTTL = time.Minute
	}
	w.Note("%s; per sender %d and %d bytes, per inbox %d, evicts %v, lifetime %v; durable clients: %v", w.layout,
		w.limits.InboxPerSender, w.limits.InboxSenderBytes, w.limits.InboxMessages, w.limits.DropOldest, w.limits.InboxTTL, w.durable)
	w.addHosts()
	for i := range 1 + d.IntN(2) {
		if w.hasPools {
			w.workers = append(w.workers, newPool(w, i))
		} else {
			w.workers = append(w.workers, newWorker(w, i))
		}
	}
	for i := range 2 + d.IntN(2) {
		w.producers = append(w.producers, newProducer(w, i))
	}
	for i, k := range w.workers {
		k.addRelaying(w.workers[(i+1)%len(w.workers)])
	}
	return w
}

func (w *world) start() {
	for _, h := range w.hosts {
		h.start()
	}
	for _, p := range w.programs {
		p.start()
	}
	for _, p := range w.producers {
		p.produce()
	}
	if w.hasPools {
		for _, k := range w.workers {
			d := w.dice.Split()
			w.background.Go(func() { k.operate(d) })
		}
	}
}

func (w *world) stop() {
	w.ended.Store(true)
	w.disruptions.Wait()
	for _, p := range w.programs {
		p.stop(crash)
	}
	w.background.Wait()
	for _, h := range w.hosts {
		h.Stop(false)
	}
}

func (w *world) newNetwork() *relaytest.Network {
	n, _ := sim.NewNetwork(w.t, w.dice)
	return n
}

// A host runs a relay, or a node of a cluster.
type host struct {
	sim.Relay
	world    *world
	name     string
	identity *crypto.Identity
	outage   *sim.Outage       // of its database
	delay    time.Duration     // the delay of a pool's calls to the database
	database node.Store        // nil if that is in memory, or a cluster's
	member   *clustertest.Node // nil outside a cluster
	faulting sync.Mutex
	stored   sync.Map // in a mesh, the IDs of the letters that it has stored, as keys
}

func (w *world) addHosts() {
	count := 1
	if w.layout == aCluster || w.layout == aMesh {
		count = 2 + w.dice.IntN(2)
	}
	w.meshLinks = w.newNetwork()
	shared := clustertest.New()
	for i := range count {
		h := &host{world: w, name: fmt.Sprint("relay", i), identity: testenv.NumberedIdentity(200), outage: new(sim.Outage)}
		if w.hasPools {
			h.delay = sim.Pick(w.dice, 0, time.Millisecond, 3*time.Millisecond)
		}
		switch w.layout {
		case aCluster:
			h.member = shared.Node()
		case aMesh:
			h.identity = testenv.NumberedIdentity(byte(200 + i))
			h.database = watchedDatabase{faulty.NewDatabase(slowStore{h.outage, h.delay}), h}
		case oneRelay:
			h.database = faulty.NewDatabase(slowStore{h.outage, h.delay})
		}
		w.hosts = append(w.hosts, h)
	}
}

// A watchedDatabase records which letters a relay stores.
type watchedDatabase struct {
	faulty.Database
	host *host
}

func (d watchedDatabase) Inbox() inbox.Store {
	return inbox.Wrap(d.Database.Inbox(), inbox.Hooks{
		Encode: func(_ inbox.Address, data []byte) []byte {
			if f, err := frame.DecodeBrep(data); err == nil {
				d.host.stored.Store(f.ID, nil)
			}
			return data
		},
		Decode: func(_ inbox.Address, data []byte) ([]byte, error) { return data, nil },
	})
}

func (h *host) url() string { return "ws://" + h.name + ".example" }

func (h *host) start() {
	w := h.world
	config := node.Config{Identity: h.identity, Store: h.database, Logger: w.Logger(h.name)}
	config.Limits.Dialects = map[string]relay.DialectLimits{"brep": w.limits}
	if h.member != nil {
		config.Cluster = slowNode{h.member, h.delay}
	}
	if w.layout == aMesh {
		config.Advertise = h.url()
		config.Mesh = &mesh.Config{Dial: w.dialPeer}
		for _, peer := range w.hosts {
			if peer != h {
				config.Mesh.Peers = append(config.Mesh.Peers, mesh.Peer{Address: peer.url(), Key: new(peer.identity.Public())})
			}
		}
	}
	h.Start(w.t, config)
}

func (w *world) dialPeer(ctx context.Context, address string, _ *net.Dialer) (transport.Conn, error) {
	for _, h := range w.hosts {
		if h.url() == address {
			return w.meshLinks.Dialer(h.Dial)(ctx)
		}
	}
	return nil, net.ErrClosed
}

// dialer returns the way to a client's relay. A cluster's load balancer takes its nodes in turn.
func (w *world) dialer(p *program) transport.Dialer {
	p.dialed.Store(p.home)
	if w.layout != aCluster {
		return p.home.Dial
	}
	var turn atomic.Int64
	turn.Store(w.dice.Int64N(6))
	return func(ctx context.Context) (transport.Conn, error) {
		h := w.hosts[int(turn.Add(1))%len(w.hosts)]
		p.dialed.Store(h)
		return h.Dial(ctx)
	}
}
