//go:build long || medium

package years

import (
	"slices"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

// handleTicket has somebody make a group, use it and end it.
func (w *world) handleTicket() {
	d := w.pickDevice((*person).isAdmitted)
	if d == nil {
		return
	}
	w.note("%v makes a group and ends it", d)
	d.connect(w.home)
	g, err := d.client.NewGroup(w.ctx())
	w.must("make a group", err)
	w.groupCount++
	_, err = chat.Open(w.ctx(), d.client, g, nil)
	w.must("open the chat", err)
	w.must("end the group", g.Leave(w.ctx()))
	d.tickets = append(d.tickets, g.ID())
}

// checkTickets checks that no group that a device has ended has come back to it.
func (d *device) checkTickets() {
	isBack := slices.ContainsFunc(d.client.Groups(), func(g *client.Group) bool { return slices.Contains(d.tickets, g.ID()) })
	d.world.check(!isBack, "%v has a group that it has ended", d)
}
