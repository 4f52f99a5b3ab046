package clustered

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A login is a session of an address as all nodes see it: a row of a set of kind cluster.Sessions.
// Its times are those of the database, in nanoseconds.
type login struct {
	node      cluster.NodeID
	id        uint64
	secondary bool
	standby   standby.Rank
	device    [16]byte // device is the device whose pushes the session holds back, or zero.

	delivery.Standing
	opened    int64 // no later than the start of its connection
	takeovers int64 // when the limit on takeovers will have recovered completely
	tookOver  bool  // it is the consumer even if older sessions share the address
	replaced  bool  // its node must close it, or make it secondary if it is a standby login
	endpoints []binding
}

type binding struct {
	endpoint msg.Endpoint
	since    int64
}

func (l *login) row() cluster.Row {
	b := membership.Body{}.Bool(l.Weak).Uint(uint64(l.Strength)).Bool(l.Unproven)
	b = b.Uint(uint64(l.opened)).Uint(uint64(l.takeovers)).Bool(l.tookOver).Bool(l.replaced).Uint(uint64(len(l.endpoints)))
	for _, e := range l.endpoints {
		b = b.ID(e.endpoint).Uint(uint64(e.since))
	}
	b = b.Uint(uint64(l.standby)).ID(l.device)
	return cluster.Row{Node: l.node, ID: l.id, Passive: l.secondary, Value: b}
}

func decodeLogin(row cluster.Row) *login {
	d := membership.NewDecoder(row.Value)
	l := &login{
		node: row.Node, id: row.ID, secondary: row.Passive,
		Standing: delivery.Standing{Weak: d.Bool(), Strength: uint8(d.Uint()), Unproven: d.Bool()},
		opened:   int64(d.Uint()), takeovers: int64(d.Uint()), tookOver: d.Bool(), replaced: d.Bool(),
	}
	for n := d.Uint(); n > 0 && d.OK(); n-- {
		l.endpoints = append(l.endpoints, binding{d.ID(), int64(d.Uint())})
	}
	l.standby = standby.Rank(d.Uint())
	l.device = d.ID()
	return l
}

func (l *login) unbind(e msg.Endpoint) {
	l.endpoints = slices.DeleteFunc(l.endpoints, func(b binding) bool { return b.endpoint == e })
}

// countTakeover applies the limit on takeovers to a claim that would replace holder, as a token
// bucket that is kept as one time. It reports whether the claim may proceed.
func (l *login) countTakeover(holder *login, now time.Time, burst int, interval time.Duration) bool {
	l.takeovers = max(holder.takeovers, now.UnixNano()) + int64(interval)
	return interval <= 0 || (l.takeovers-now.UnixNano()-1)/int64(interval) < int64(burst)
}

// logins are the sessions of an address, oldest first.
type logins []*login

func decodeLogins(rows []cluster.Row) logins {
	all := make(logins, len(rows), len(rows)+1)
	for i, row := range rows {
		all[i] = decodeLogin(row)
	}
	return all
}

func (all logins) find(node cluster.NodeID, id uint64) *login {
	for _, l := range all {
		if l.node == node && l.id == id {
			return l
		}
	}
	return nil
}

// consumer returns the session that gets the inbox, or will once the replaced ones have left.
func (all logins) consumer() (consumer *login) {
	for _, l := range all {
		if !l.secondary && !l.replaced && (consumer == nil || l.tookOver) {
			consumer = l
		}
	}
	return consumer
}

// reader returns the consumer, unless that leaves the letters in the inbox.
func (all logins) reader() *login {
	if consumer := all.consumer(); consumer != nil && consumer.standby != standby.Yielding {
		return consumer
	}
	return nil
}

// ofDevice returns the latest session of a device, or nil.
func (all logins) ofDevice(device [16]byte) *login {
	for _, l := range slices.Backward(all) {
		if l.device == device && !l.isLeaving() {
			return l
		}
	}
	return nil
}

func (all logins) hasWorkers() bool {
	return slices.ContainsFunc(all, func(l *login) bool { return l.standby == standby.Working })
}

// hasOtherConsumer reports whether a session other than a worker may be reading the inbox.
func (all logins) hasOtherConsumer() bool {
	return slices.ContainsFunc(all, func(l *login) bool { return !l.secondary && l.standby != standby.Working })
}

// handingOver reports whether a replaced session has not left yet.
func (all logins) handingOver() bool {
	return slices.ContainsFunc(all, func(l *login) bool { return l.replaced })
}

// isLeaving reports whether the session is about to be closed.
func (l *login) isLeaving() bool { return l.replaced && l.standby == standby.None }

// secondaries counts the secondary logins, and the standby ones in either role.
func (all logins) secondaries() (n int) {
	for _, l := range all {
		if l.secondary || l.standby != standby.None {
			n++
		}
	}
	return n
}

// replaceWeaker marks the sessions whose strength is below the given one, and returns them.
func (all logins) replaceWeaker(strength uint8) (changed logins) {
	for _, l := range all {
		if !l.secondary && !l.replaced && l.Strength < strength {
			l.replaced, changed = true, append(changed, l)
		}
	}
	return changed
}

// copyNodes returns the nodes with sessions that get copies of m.
func (all logins) copyNodes(m *msg.Message) (nodes []cluster.NodeID) {
	consumer := all.consumer()
	for _, l := range all {
		getsCopies := l != consumer || l.standby == standby.Yielding
		if l.standby == standby.Working {
			getsCopies = m.SecondaryOnly
		}
		if getsCopies && !l.isLeaving() && !slices.Contains(nodes, l.node) {
			nodes = append(nodes, l.node)
		}
	}
	return nodes
}

// holder returns the session that bound an endpoint last, or nil.
func (all logins) holder(e msg.Endpoint) (holder *login) {
	var since int64
	for _, l := range all {
		for _, b := range l.endpoints {
			if b.endpoint == e && b.since >= since && !l.isLeaving() {
				holder, since = l, b.since
			}
		}
	}
	return holder
}
