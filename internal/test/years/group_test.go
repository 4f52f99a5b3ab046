//go:build long || medium

package years

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A group has a single line of rosters, because people change it only when they have the latest. Forks are left to the
// simulator of relay/client/internal/groups.
type group struct {
	id         crypto.GroupID
	rosters    []roster
	keptCopies []*device // of removed members
}

func (g *group) latest() int { return len(g.rosters) - 1 }

func (g *group) current() roster { return g.rosters[g.latest()] }

// keeps reports whether m is a post that every member must find. A move does not copy the chat.
func (g *group) keeps(m *message) bool {
	return m.group == g && m.moves == g.current().moves && m.isPromised(m.at.world.lifetimes.post)
}

// leadsToItsHost reports whether h must have the group's latest move.
func (g *group) leadsToItsHost(h *host) bool {
	known := h.knownRoster(g)
	return known >= 0 && g.rosters[known].moves == g.current().moves
}

// mayBeForkedBy reports whether a manager's device could remove a member again who has returned. That takes a relay and a device
// that know of neither, and a device of the member that knows only of the removal, and so says that it has left. The member
// must then be added again (spec groups.md, "Limits of the rules").
func (g *group) mayBeForkedBy(d *device) bool {
	if d.client == nil || d.at.group != g || !d.world.isManager(d.person) || d.viewOf(g).roster > d.at.roster {
		return false
	}
	known := d.at.roster
	return slices.ContainsFunc(g.rosters[known].members, func(p *person) bool {
		absence := slices.IndexFunc(g.rosters[known:], func(r roster) bool { return !r.has(p) })
		hasMissedReturn := func(other *device) bool { return other.viewOf(g).roster < known+absence }
		return absence >= 0 && g.current().has(p) && slices.ContainsFunc(p.devices, hasMissedReturn)
	})
}

// recordUse records that a device and its relay have the latest roster.
func (g *group) recordUse(d *device) {
	v := d.viewOf(g)
	if v.roster < 0 && d.deviceCount > 1 && !d.world.isManager(d.person) {
		v.withoutBlock = d.client
	} else if v.roster != g.latest() || v.withoutBlock != d.client {
		v.withoutBlock = nil
	}
	v.roster = g.latest()
	d.at.group = g
	d.at.roster = g.latest()
	d.at.used = time.Now()
}

// recordChange records a change that a device has made.
func (g *group) recordChange(d *device, change func(*roster)) {
	next := g.current()
	next.members = slices.Clone(next.members)
	change(&next)
	hasLastingCard := func(p *person) bool { return next.at.accounts[p.index].hasLastingCard }
	next.unsealed = slices.DeleteFunc(slices.Clone(next.members), hasLastingCard)
	g.rosters = append(g.rosters, next)
	g.recordUse(d)
	d.checkMembers()
}

func (r *roster) add(p *person) {
	r.members = append(r.members, p)
	p.groupAt = r.at
}

func (r *roster) remove(p *person) {
	r.members = slices.DeleteFunc(r.members, func(member *person) bool { return member == p })
	if r.admin == p {
		r.admin = nil
	}
}

func (d *device) checkMembers() {
	w := d.world
	listed := d.handle().Members()
	for _, p := range w.people[1:] {
		isListed := slices.Contains(listed, p.key())
		w.check(isListed == w.group.current().has(p), "the roster of %v lists %v: %v", d, p, isListed)
	}
	canWrite := d.handle().CanWrite()
	w.check(canWrite == w.group.current().isWriter(d.person), "%v has CanWrite = %v", d, canWrite)
}

func (w *world) owner() *person { return w.people[0] }

func (w *world) isOwner(p *person) bool { return p == w.owner() }

func (w *world) isManager(p *person) bool { return w.isOwner(p) || p == w.group.current().admin }

// isGroupLost reports whether the relay may have lost the latest roster, and so have all devices.
func (w *world) isGroupLost() bool { return !slices.ContainsFunc(w.devices(), w.group.mustWorkFor) }

func (w *world) foundGroup() {
	d := w.owner().devices[0]
	w.note("%v founds a group", d)
	d.connect(w.home)
	create := d.client.NewGroup
	if w.hasReaders {
		create = d.client.NewReadOnlyGroup
	}
	made, err := create(w.ctx())
	w.must("make a group", err)
	first := roster{at: w.home, hasReaders: w.hasReaders}
	first.add(d.person)
	w.group = &group{id: made.ID(), rosters: []roster{first}}
	w.groupCount++
	_, err = d.openChat()
	w.must("open the chat", err)
	w.group.recordUse(d)
	w.addMember()
	w.addMember()
}

// catchUp reads the chat, and reports whether the device and the relay then have the latest roster. d may be nil.
func (d *device) catchUp() bool {
	if d == nil || !d.useChat(d.readChat) || !d.world.group.mustWorkFor(d) {
		return false
	}
	d.checkMembers()
	return true
}

// prepareChange is like catchUp, but often lets the change be the first thing that a device does after its login.
func (d *device) prepareChange() bool {
	if d == nil {
		return false
	}
	g := d.world.group
	if !g.mustWorkFor(d) || d.world.oneIn(2) || slices.Contains(g.current().unsealed, d.person) {
		return d.catchUp()
	}
	d.connect(g.current().at)
	return true
}

func (w *world) addMember() {
	d := w.pickDevice(w.isManager)
	p := w.pickPerson(func(p *person) bool { return p.isAdmitted() && !w.group.current().has(p) })
	if p == nil || !d.prepareChange() {
		return
	}
	w.note("%v adds %v", d, p)
	w.must("add a member", d.handle().Add(w.ctx(), p.key()))
	w.group.recordChange(d, func(r *roster) { r.add(p) })
}

func (w *world) removeMember() {
	g := w.group
	d := w.pickDevice(w.isManager)
	p := pick(w, g.current().members[1:]...)
	if p == nil || !d.prepareChange() || p == d.person {
		return
	}
	d.remove(p)
}

func (d *device) remove(p *person) {
	w, g := d.world, d.world.group
	w.note("%v removes %v", d, p)
	g.keptCopies = append(g.keptCopies, &device{person: p, name: p.devices[0].name, store: p.devices[0].store.clone(w)})
	w.must("remove a member", d.handle().Remove(w.ctx(), p.key()))
	g.recordChange(d, func(r *roster) { r.remove(p) })
}

func (w *world) leaveGroup() {
	w.leave(w.pickDevice(func(p *person) bool { return w.group.current().has(p) && !w.isOwner(p) }))
}

// leave has a member read the chat and leave while the owner is offline. The owner returns at any time. d may be nil.
func (w *world) leave(d *device) {
	owner := w.pickDevice(w.isOwner)
	w.owner().disconnect()
	if owner == nil || !d.catchUp() || !w.group.mustWorkFor(owner) || slices.Contains(w.group.current().unsealed, owner.person) {
		return
	}
	w.note("%v leaves", d)
	w.must("leave", d.handle().Leave(w.ctx()))
	settle()
	w.pause(pick(w, 0, day, 10*day, 100*day))

	// A request that has expired is repeated at the member's next login.
	at := w.group.current().at
	d.connect(at)
	owner.connect(at)
	time.Sleep(time.Minute)
	w.group.recordChange(owner, func(r *roster) { r.remove(d.person) })
}

func (w *world) changeAdmin() {
	d := w.pickDevice(w.isOwner)
	p := pick(w, w.group.current().members[1:]...)
	if p == nil || !d.prepareChange() {
		return
	}
	w.note("%v makes %v the only admin", d, p)
	w.must("set the admins", d.handle().SetAdmins(w.ctx(), p.key()))
	w.group.recordChange(d, func(r *roster) { r.admin = p })
}

func (w *world) moveGroup() {
	g := w.group
	d := w.pickDevice(w.isOwner)
	if !d.catchUp() {
		return
	}
	from, to := d.at, d.at.other()
	w.note("%v moves the group to %v", d, to)
	d.connect(to)
	w.must("move the group", d.handle().Move(w.ctx()))
	d.groupAt = to
	g.recordChange(d, func(r *roster) {
		r.at = to
		r.moves++
	})

	former := &device{person: d.person, name: d.name + "-job", isSecondary: true}
	former.connect(from)
	defer former.disconnect()
	removed, err := d.handle().AnnounceMove(w.ctx(), former.client, to.url())
	w.must("announce the move", err)
	w.check(len(removed) == 0, "the move has removed %d members", len(removed))
	g.recordUse(former)
}
