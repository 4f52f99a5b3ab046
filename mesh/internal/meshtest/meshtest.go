// Package meshtest has a stand-in for the network, so that the parts of a mesh can be tested
// alone.
package meshtest

import (
	"context"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/transport"
)

// Key returns a key that nobody has.
func Key(n int) (k crypto.PublicKey) {
	binary.BigEndian.PutUint64(k[:], uint64(n)+1)
	return k
}

// A Network has links that record what is sent over them. Its members are Self and the linked
// relays; no other relay can be reached.
type Network struct {
	Self      crypto.PublicKey
	Exec      *serial.Executor
	Penalties map[crypto.PublicKey]float64

	links   map[crypto.PublicKey]*peering.Link
	conns   map[crypto.PublicKey]*conn
	version uint64
}

// NewNetwork returns a Network without links, whose executor runs until the test ends.
func NewNetwork(t testing.TB) *Network {
	n := &Network{
		Self: testenv.NumberedIdentity(255).Public(), Exec: serial.New(), Penalties: make(map[crypto.PublicKey]float64),
		links: make(map[crypto.PublicKey]*peering.Link), conns: make(map[crypto.PublicKey]*conn),
	}
	n.Do(func() { n.Exec.Start(context.Background()) })
	t.Cleanup(func() {
		n.Do(n.Exec.Stop)
		n.Exec.Wait()
	})
	return n
}

// Do calls f with the lock held, and then runs the effects.
func (n *Network) Do(f func()) {
	defer n.Exec.Drain()
	n.Exec.Lock()
	defer n.Exec.Unlock()
	f()
}

// AddLink links with a relay that has all features.
func (n *Network) AddLink(key crypto.PublicKey) *peering.Link {
	info := peering.LinkInfo{Self: n.Self, Key: key, Since: time.Now(), AsDurable: true}
	n.conns[key] = new(conn)
	n.links[key] = peering.NewLink(n.Exec, n.conns[key], info, func(key crypto.PublicKey, points float64, _ string) {
		n.Penalties[key] += points
	})
	n.version++
	return n.links[key]
}

// Sent returns the frames that were sent to a relay since the last call. The caller must not hold
// the lock.
func (n *Network) Sent(to crypto.PublicKey) []frame.Brep {
	n.Exec.Drain()
	c := n.conns[to]
	c.mu.Lock()
	defer c.mu.Unlock()
	frames := c.frames
	c.frames = nil
	return frames
}

// SentTypes is like Sent, but returns only the types.
func (n *Network) SentTypes(to crypto.PublicKey) (types []frame.Type) {
	for _, f := range n.Sent(to) {
		types = append(types, f.Type)
	}
	return types
}

// Link returns the link with a relay, or nil.
func (n *Network) Link(key crypto.PublicKey) *peering.Link { return n.links[key] }

// Links returns all links.
func (n *Network) Links() iter.Seq[*peering.Link] { return maps.Values(n.links) }

// Connect reports that no relay can be dialled.
func (n *Network) Connect(crypto.PublicKey, time.Time) bool { return false }

// Excludes returns false.
func (n *Network) Excludes(crypto.PublicKey) bool { return false }

// Address reports that no address is known.
func (n *Network) Address(crypto.PublicKey) string { return "" }

// Learn discards an address.
func (n *Network) Learn(crypto.PublicKey, string, peering.Trust, crypto.PublicKey, time.Time) {}

// Send sends a frame if there is a link.
func (n *Network) Send(to crypto.PublicKey, f frame.Brep, _ time.Time) bool {
	l := n.links[to]
	if l != nil {
		l.SendFrame(f)
	}
	return l != nil
}

// Keys returns the members.
func (n *Network) Keys() []crypto.PublicKey {
	return append(slices.Collect(maps.Keys(n.links)), n.Self)
}

// Version grows with each call of AddLink or Refresh.
func (n *Network) Version() uint64 { return n.version }

// Refresh increases the version.
func (n *Network) Refresh() { n.version++ }

type conn struct {
	mu     sync.Mutex
	frames []frame.Brep
}

func (c *conn) Reply(_ transport.Kind, msg []byte) {
	f, err := frame.DecodeBrep(msg)
	if err != nil {
		panic(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.frames = append(c.frames, f)
}

func (*conn) Ignored(string)           {}
func (*conn) End(error)                {}
func (*conn) Progress() (int64, int64) { return 0, 0 }
