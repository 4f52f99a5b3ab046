package locate

import (
	"iter"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

const (
	// RemindTicks is the number of ticks after which announcements to a relay are repeated.
	RemindTicks = 600

	// Limits of one batch. Other relays would take more frames for a flood.
	batchClients = 300
	batchHashes  = 200_000
)

// A source has something to announce about each of its clients.
type source interface {
	// all returns the clients.
	all() iter.Seq[crypto.PublicKey]

	// announce tells those owners of a client that have not been told. It ignores other clients.
	announce(client crypto.PublicKey, now time.Time)

	// forgetTold forgets that a relay was told, and returns the clients concerned.
	forgetTold(relayKey crypto.PublicKey) []crypto.PublicKey
}

// A relaySet holds the relays that have been told about a client.
type relaySet map[crypto.PublicKey]bool

// An Announcer sends announcements, and repeats them when the owners of clients change or may
// have lost them.
type Announcer struct {
	self    crypto.PublicKey
	net     Network
	members Members
	sources []source

	version uint64             // version is the version that members had when the last round began.
	failed  bool               // an announcement could not be sent
	pending []crypto.PublicKey // clients left in this round
}

// Forget schedules all announcements to a relay again, since it may have lost them.
func (a *Announcer) Forget(relayKey crypto.PublicKey) {
	for _, s := range a.sources {
		s.forgetTold(relayKey)
	}
	a.schedule()
}

// schedule starts another round after the current one.
func (a *Announcer) schedule() { a.members.Refresh() }

func (a *Announcer) owners(client crypto.PublicKey) []crypto.PublicKey {
	return Owners(client, a.members.Keys())
}

// send sends an announcement. If the relay cannot be reached, a later round tries again.
func (a *Announcer) send(to crypto.PublicKey, f frame.Brep, now time.Time) bool {
	sent := a.net.Send(to, f, now)
	a.failed = a.failed || !sent
	return sent
}

func (a *Announcer) tick(tick uint64, now time.Time) {
	if a.failed && tick%30 == 0 {
		a.failed = false
		a.schedule()
	}
	a.remind(tick, now)
	a.announceBatch(now)
}

// remind schedules repeated announcements to each relay in turn. A relay that restarted while we
// had no link with it has lost them, and we cannot detect that.
func (a *Announcer) remind(tick uint64, now time.Time) {
	keys := a.members.Keys()
	n := uint64(len(keys))
	for i := (tick - 1) * n / RemindTicks; i < tick*n/RemindTicks; i++ {
		key := keys[i%n]
		if l := a.net.Link(key); key == a.self || l != nil && now.Sub(l.Since) >= RemindTicks*peering.Tick {
			continue
		}
		for _, s := range a.sources {
			a.pending = append(a.pending, s.forgetTold(key)...)
		}
	}
}

// announceBatch continues the current round, or starts one if the members have changed.
func (a *Announcer) announceBatch(now time.Time) {
	if len(a.pending) == 0 {
		if a.version == a.members.Version() {
			return
		}
		a.version = a.members.Version()
		for _, s := range a.sources {
			a.pending = slices.AppendSeq(a.pending, s.all())
		}
	}
	n := min(len(a.pending), batchClients, batchHashes/len(a.members.Keys())+1)
	batch := a.pending[:n]
	a.pending = a.pending[n:]
	for _, client := range batch {
		for _, s := range a.sources {
			s.announce(client, now)
		}
	}
}
