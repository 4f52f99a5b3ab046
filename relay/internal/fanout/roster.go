package fanout

import (
	"maps"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

const (
	// maxListed limits the addresses in a roster, and so the size of a notice. Further visible
	// members are only counted.
	maxListed = 1000

	// In a group of up to maxImmediate members, each change is reported at once. In a larger one,
	// changes are collected for coalescePerMember times its size, which bounds the rate of notices.
	maxImmediate      = 64
	coalescePerMember = 500 * time.Microsecond
)

// A roster reports a group's membership to the members that watch it. It holds only the latest
// state: a watcher that is too slow for a change gets the whole roster later. It is guarded by the
// group's lock.
type roster struct {
	group    *group
	watchers map[*Member]bool // whether the watcher knows members and listed
	members  int
	listed   map[msg.Address]struct{}
	timer    *time.Timer // calls update; nil if none is due
}

// watch adds a watcher, which is sent the whole roster. The caller holds mu.
func (g *group) watch(m *Member) {
	if g.roster == nil {
		g.roster = &roster{group: g, watchers: make(map[*Member]bool), listed: make(map[msg.Address]struct{})}
	}
	g.roster.watchers[m] = false
}

func (g *group) isWatchedBy(m *Member) (ok bool) {
	if g.roster != nil {
		_, ok = g.roster.watchers[m]
	}
	return ok
}

// unwatch removes a watcher, if m is one. The caller holds mu.
func (g *group) unwatch(m *Member) {
	if r := g.roster; r != nil {
		if delete(r.watchers, m); len(r.watchers) == 0 {
			if r.timer != nil {
				r.timer.Stop()
			}
			g.roster = nil
		}
	}
}

// changed informs the watchers that the members, or their visibility, may have changed. The caller
// holds mu and f.
func (g *group) changed(f *sendq.Flusher) {
	switch {
	case g.roster == nil:
	case g.size() <= maxImmediate:
		g.roster.update(f)
	default:
		g.roster.updateAfter(time.Duration(g.size()) * coalescePerMember)
	}
}

func (r *roster) updateAfter(d time.Duration) {
	if r.timer != nil {
		return
	}
	r.timer = time.AfterFunc(d, func() {
		var f sendq.Flusher
		f.Hold()
		defer f.Release()
		r.group.mu.Lock()
		defer r.group.mu.Unlock()
		if r.timer = nil; r.group.roster == r {
			r.update(&f)
		}
	})
}

// update brings the roster and its watchers up to date.
func (r *roster) update(f *sendq.Flusher) {
	change := r.refresh()
	var whole *msg.Roster
	for m, current := range r.watchers {
		if current && change == nil {
			continue
		}
		news := change
		if !current || len(change.Joined)+len(change.Left) > maxListed {
			if whole == nil {
				whole = &msg.Roster{Members: r.members, Whole: true, Joined: slices.Collect(maps.Keys(r.listed))}
			}
			news = whole
		}
		r.watchers[m] = m.notifyPaced(msg.Notice{Kind: msg.NoticeRoster, Name: r.group.name, Roster: news}, f)
		if !r.watchers[m] {
			r.updateAfter(max(pacingDelay, time.Duration(r.members)*coalescePerMember))
		}
	}
}

// refresh reads the group's members, and returns what has changed, or nil.
func (r *roster) refresh() *msg.Roster {
	change := msg.Roster{Members: r.group.size()}
	visible := make(map[msg.Address]struct{}, len(r.listed)+1)
	for _, m := range r.group.members {
		if a := m.visibleAs.Load(); a != nil {
			visible[*a] = struct{}{}
		}
	}
	for _, a := range r.group.elsewhere.Visible {
		visible[a] = struct{}{}
	}
	for a := range r.listed {
		if _, ok := visible[a]; !ok {
			delete(r.listed, a)
			change.Left = append(change.Left, a)
		}
	}
	for a := range visible {
		if _, ok := r.listed[a]; !ok && len(r.listed) < maxListed {
			r.listed[a] = struct{}{}
			change.Joined = append(change.Joined, a)
		}
	}
	if change.Members == r.members && change.Joined == nil && change.Left == nil {
		return nil
	}
	r.members = change.Members
	return &change
}
