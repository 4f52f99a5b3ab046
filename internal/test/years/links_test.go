//go:build long || medium

package years

import (
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// A schedule has the lifetime of a link, and the pauses before the request and before its maker's return.
type schedule struct{ lifetime, untilRequest, untilAnswer time.Duration }

func (w *world) joinByLink() {
	current := w.group.current()
	maker := w.pickDevice(w.isManager)
	p := w.pickPerson(func(p *person) bool { return p.isAround() && !current.has(p) })
	if p == nil || !maker.prepareChange() {
		return
	}
	if hasPass := current.at == w.home && maker.token == familyToken; hasPass || p.isAdmitted() {
		w.invite(maker, p, schedule{
			lifetime:     pick(w, 7*day, 7*day, 60*day),
			untilRequest: pick(w, 0, 0, 6*day),
			untilAnswer:  pick(w, 0, 0, 6*day, 10*day, 40*day),
		})
	}
	if w.group.current().has(p) && w.oneIn(4) { // the login repeats the request
		w.leave(pick(w, p.devices...))
	}
}

// invite has a maker that is online give p a link.
func (w *world) invite(maker *device, p *person, s schedule) {
	g, at := w.group, maker.at
	needsPass := !p.isAdmitted()
	w.note("%v makes a link for %v that lasts %d days", maker, p, s.lifetime/day)
	link, err := maker.handle().NewLink(w.ctx(), client.LinkOptions{Lifetime: s.lifetime})
	w.must("make a link", err)
	settle()
	maker.person.disconnect()
	w.pause(s.untilRequest)

	newcomer := pick(w, p.devices...)
	if needsPass {
		p.token = link.Pass()
	}
	newcomer.connect(at)
	request, err := newcomer.client.JoinGroup(w.ctx(), link, p.String())
	w.must("ask to join", err)
	p.hasAskedToJoin = true
	asked := time.Now()
	_, err = request.Wait(w.ctx())
	w.check(outcomeOf(err) == unknown, "the request has ended with error %v, although the maker is offline", err)
	p.disconnect()
	w.pause(s.untilAnswer)

	maker = pick(w, maker.devices...)
	maker.connect(at)
	w.must("answer requests", maker.client.SyncGroups(w.ctx()))
	if !within(asked, requestLifetime) && within(link.Expires, 0) {
		newcomer.connect(at) // which repeats the request
		asked = time.Now()
	}
	time.Sleep(time.Minute)
	if !slices.Contains(maker.handle().Members(), p.key()) {
		w.check(!within(asked, requestLifetime), "%v has asked in time, but was not added", p)
		newcomer.giveUpJoining(at)
		return
	}
	w.check(time.Since(link.Expires) <= requestLifetime, "an expired link has admitted %v", p)
	w.note("%v has joined", p)
	g.recordChange(maker, func(r *roster) { r.add(p) })
	if needsPass {
		p.disconnect()
		p.account().isGuest = true
		newcomer.recordCard() // a pass allows publishing a card
	}
}

// giveUpJoining checks that a newcomer learns that the link has expired, while its maker is online.
func (d *device) giveUpJoining(at *host) {
	w := d.world
	if !d.isAdmitted() {
		return
	}
	d.connect(at)
	requests, err := d.client.PendingJoins(w.ctx())
	w.must("list the requests", err)
	for _, request := range requests {
		if request.Link.Group == w.group.id {
			_, err := request.Wait(w.ctx())
			w.check(errors.Is(err, client.ErrLinkExpired), "the request of %v has ended with error %v", d, err)
			w.must("cancel a request", request.Cancel(w.ctx()))
		}
	}
}
