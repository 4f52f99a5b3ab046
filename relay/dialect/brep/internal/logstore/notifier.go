package logstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// kindRemoval is the kind in the announcement that a key has been taken off a roster: group ‖ kind ‖ keyPrefix. Only
// the node that has replaced a roster knows the old roster.
const kindRemoval = 0x80 | logs.KindRoster

// maxBacklog is how many announcements may wait for their rosters to be read.
const maxBacklog = 1 << 14

// A keyPrefix is as much of a key as fits into an announcement.
type keyPrefix [len(logs.ID{}) - len(logs.Group{}) - 1]byte

func prefixOf(key crypto.PublicKey) keyPrefix { return keyPrefix(key[:]) }

func removalOf(address logs.Group, key crypto.PublicKey) logs.ID {
	id := withKind(address.Roster(), kindRemoval)
	copy(id[len(address)+1:], key[:])
	return id
}

func removedKey(removal logs.ID) keyPrefix { return keyPrefix(removal[len(logs.Group{})+1:]) }

// announceRoster tells all nodes that r may have replaced old, which is nil for a group's first roster.
func (s *Session) announceRoster(old *storedRoster, r *roster.Roster) {
	address := r.Address()
	s.conn.Announce(addressOf(address.Roster()))
	if old == nil {
		return
	}
	for _, m := range old.Members {
		if !r.Has(m.Key) {
			s.conn.Announce(addressOf(removalOf(address, m.Key)))
		}
	}
}

// A notifier turns announcements into notices for the Listeners of this node. It is safe for concurrent use.
//
// An announcement only says whom to tell. What they are told comes from the roster, which is read afterwards,
// and never twice at a time for one group. A key's last notice therefore describes the latest roster.
type notifier struct {
	keeper *keeper

	mu        sync.Mutex
	listeners map[keyPrefix][]*Listener
	backlog   map[logs.ID]struct{} // announcements of rosters and removals
	lost      bool                 // some are missing from the backlog
	working   bool                 // a goroutine works through the backlog
}

func newNotifier(k *keeper) *notifier {
	return &notifier{keeper: k, listeners: make(map[keyPrefix][]*Listener), backlog: make(map[logs.ID]struct{})}
}

func (n *notifier) add(l *Listener) {
	n.mu.Lock()
	defer n.mu.Unlock()
	prefix := prefixOf(l.key)
	n.listeners[prefix] = append(n.listeners[prefix], l)
}

func (n *notifier) remove(l *Listener) {
	n.mu.Lock()
	defer n.mu.Unlock()
	prefix := prefixOf(l.key)
	n.listeners[prefix] = slices.DeleteFunc(n.listeners[prefix], func(other *Listener) bool { return other == l })
	if len(n.listeners[prefix]) == 0 {
		delete(n.listeners, prefix)
	}
}

// announce takes the announcement of a roster or a removal. It does not block.
func (n *notifier) announce(id logs.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.listeners) == 0 || id.Kind() == kindRemoval && n.listeners[removedKey(id)] == nil {
		return
	}
	if len(n.backlog) < maxBacklog {
		n.backlog[id] = struct{}{}
	} else {
		n.lost = true
	}
	n.start()
}

// announceLoss has all Listeners told that any roster may have changed. It does not block.
func (n *notifier) announceLoss() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lost = true
	n.start()
}

// start is called with n.mu held.
func (n *notifier) start() {
	if !n.working {
		n.working = n.keeper.background(n.work)
	}
}

func (n *notifier) work(ctx context.Context) {
	for batch := n.take(); len(batch) > 0; batch = n.take() {
		groups := slices.Collect(maps.Keys(batch))
		err := inParallel(ctx, len(groups), maxLoads/2, func(i int) error { return n.notify(ctx, groups[i], batch[groups[i]]) })
		if err != nil && ctx.Err() == nil {
			n.announceLoss()
		}
	}
}

// take empties the backlog, and returns its announcements by group. If there are none, the goroutine must end.
// If some were lost, it sends the zero Notice instead, which covers all.
func (n *notifier) take() map[logs.Group][]logs.ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	batch := make(map[logs.Group][]logs.ID)
	if n.lost {
		for _, listeners := range n.listeners {
			for _, l := range listeners {
				l.tell(logs.Notice{})
			}
		}
	} else {
		for id := range n.backlog {
			batch[id.Group()] = append(batch[id.Group()], id)
		}
	}
	n.backlog = make(map[logs.ID]struct{}) // a map never shrinks
	n.lost = false
	n.working = len(batch) > 0
	return batch
}

// notify reads a group's roster, and tells the keys that its announcements concern.
func (n *notifier) notify(ctx context.Context, address logs.Group, announcements []logs.ID) error {
	r, err := n.keeper.reload(ctx, address, nil)
	if errors.Is(err, errStoredRoster) {
		return nil // no client could fetch it either
	}
	if err != nil {
		return err
	}
	concerned := make(map[keyPrefix]struct{})
	for _, id := range announcements {
		if id.Kind() == kindRemoval {
			concerned[removedKey(id)] = struct{}{}
		} else if r != nil {
			concerned[prefixOf(r.Admins.Owner)] = struct{}{}
			for _, m := range r.Members {
				concerned[prefixOf(m.Key)] = struct{}{}
			}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for prefix := range concerned {
		for _, l := range n.listeners[prefix] {
			l.tell(noticeFor(l.key, address, r))
		}
	}
	return nil
}

// noticeFor returns what a key is told of a group's roster, which is nil if that is gone.
func noticeFor(key crypto.PublicKey, address logs.Group, r *storedRoster) logs.Notice {
	if r == nil || !r.Has(key) {
		return logs.Notice{Group: address}
	}
	return logs.Notice{Group: address, Roster: r.ID, Epoch: r.Epoch}
}
