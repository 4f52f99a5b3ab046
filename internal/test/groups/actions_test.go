//go:build long || medium

package groups

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
)

// act starts a random action now and then, each on its own goroutine. It never repeats an action that has failed.
func (d *device) act(dice sim.Dice) {
	actions := []func(*run, sim.Dice){
		(*run).append, (*run).append, (*run).postSeveral,
		(*run).addAnybody, (*run).addAnybody, (*run).remove, (*run).remove, (*run).setAdmins, (*run).leave,
		(*run).startManyEpochs,
		(*run).invite, (*run).invite, (*run).revoke, (*run).join, (*run).join, (*run).join,
		(*run).retain, (*run).retain, (*run).publishSeveral, (*run).sendToRoom, (*run).subscribeAgain,
	}
	for end := time.Now().Add(faultyTime); time.Now().Before(end); {
		time.Sleep(time.Duration(dice.Int64N(int64(8 * time.Second))))
		action, own := sim.Pick(dice, actions...), dice.Split()
		if r := d.current(); r != nil {
			d.world.background.Go(func() { action(r, own) })
		}
	}
}

// somePatience returns how long a caller waits. Three times in four it returns zero, which means no limit.
func somePatience(dice sim.Dice) time.Duration { return sim.Pick(dice, 0, 0, 0, 500*time.Millisecond) }

func (r *run) append(dice sim.Dice) { r.appendWithin(somePatience(dice)) }

func (r *run) appendWithin(limit time.Duration) {
	log := r.log.Load()
	if log == nil {
		return
	}
	ctx, cancel := r.within(limit)
	defer cancel()
	c := r.begin(&call{verb: posts})
	c.end(log.Append(ctx, []byte(c.text)))
}

// postOnceMore lets every device post, which shows whether the group still works.
func (w *world) postOnceMore() {
	w.mu.Lock()
	w.calm = w.now()
	w.mu.Unlock()
	for _, d := range w.devices {
		w.background.Go(func() { d.current().appendWithin(0) })
	}
}

func (r *run) postSeveral(dice sim.Dice) {
	log := r.log.Load()
	if log == nil {
		return
	}
	var previous *call
	for range 2 + dice.IntN(4) {
		c := r.begin(&call{verb: posts, after: previous})
		pending, err := log.Post(r.ctx, []byte(c.text))
		if err != nil {
			c.end(err)
			return
		}
		r.world.background.Go(func() { c.end(pending.Wait(context.Background())) })
		previous = c
		sleep(r.ctx, sim.Pick(dice, 0, 0, 50*time.Millisecond, time.Second))
	}
}

// isAdmin reports whether the device believes that its person is the owner or an admin.
func (r *run) isAdmin() bool {
	return r.person == r.world.owner() || slices.Contains(r.group.Admins(), r.person.key)
}

// anybody returns a person other than the owner and the device's own person. It may return nil, and always does if
// the device may not change the members.
func (r *run) anybody(dice sim.Dice) *person {
	p := sim.Pick(dice, r.world.people[1:]...)
	if !r.isAdmin() || p == r.person {
		return nil
	}
	return p
}

func (r *run) addAnybody(dice sim.Dice) {
	if p := r.anybody(dice); p != nil {
		r.add(p)
	}
}

func (r *run) add(p *person) {
	c := r.begin(&call{verb: adds, person: p, text: p.name})
	c.end(r.group.Add(r.ctx, p.key))
}

func (r *run) remove(dice sim.Dice) {
	if p := r.anybody(dice); p != nil {
		ctx, cancel := r.within(somePatience(dice))
		defer cancel()
		c := r.begin(&call{verb: removes, person: p, text: p.name})
		c.end(r.group.Remove(ctx, p.key))
	}
}

// startManyEpochs does what an admin's bot does when it removes one member after the other.
func (r *run) startManyEpochs(dice sim.Dice) {
	if r.person == r.world.owner() || !r.isAdmin() || !dice.OneIn(3) {
		return
	}
	c := r.begin(&call{verb: rekeys}) // one call for the whole series, so that the world is not at rest between two posts
	for range 40 {
		err := r.group.Remove(r.ctx, testenv.NumberedIdentity(99).Public())
		if err != nil || !sleep(r.ctx, 300*time.Millisecond) {
			c.end(err)
			return
		}
		r.appendWithin(0)
	}
	c.end(nil)
}

// members returns the people whom the device believes to be members, without the owner.
func (r *run) members() (found []*person) {
	keys := r.group.Members()
	for _, p := range r.world.people {
		if slices.Contains(keys, p.key) {
			found = append(found, p)
		}
	}
	return found
}

func (r *run) setAdmins(dice sim.Dice) {
	if r.person != r.world.owner() {
		return
	}
	admins := slices.DeleteFunc(r.members(), func(*person) bool { return dice.OneIn(2) })
	var keys []crypto.PublicKey
	var names []string
	for _, p := range admins {
		keys = append(keys, p.key)
		names = append(names, p.name)
	}
	c := r.begin(&call{verb: promotes, admins: admins, text: fmt.Sprint(names)})
	c.end(r.group.SetAdmins(r.ctx, keys...))
}

func (r *run) isMember() bool { return r.group.Err() == nil }

func (r *run) leave(dice sim.Dice) {
	if r.person != r.world.owner() && r.isMember() && dice.OneIn(2) {
		c := r.begin(&call{verb: leaves, person: r.person})
		c.end(r.group.Leave(r.ctx))
	}
}

func (r *run) invite(dice sim.Dice) {
	if !r.isAdmin() {
		return
	}
	w := r.world
	c := r.begin(&call{verb: invites})
	made, err := r.group.NewLink(r.ctx, client.LinkOptions{Uses: sim.Pick(dice, 1, 5)})
	c.end(err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.succeeded() {
		w.links = append(w.links, &link{made, c})
	}
}

// recentLink returns one of the last links, or nil.
func (w *world) recentLink(dice sim.Dice) *link {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.links) == 0 {
		return nil
	}
	return sim.Pick(dice, w.links[max(0, len(w.links)-3):]...)
}

func (l *link) String() string {
	return fmt.Sprintf("the link #%d of %s", l.made.began, l.made.run.name)
}

func (r *run) revoke(dice sim.Dice) {
	if l := r.world.recentLink(dice); l != nil && l.Maker == r.person.key {
		c := r.begin(&call{verb: revokes, link: l, text: l.String()})
		c.end(r.group.RevokeLink(r.ctx, l.ID))
	}
}

func (r *run) join(dice sim.Dice) {
	l := r.world.recentLink(dice)
	if l == nil || r.person == r.world.owner() || r.isMember() && !dice.OneIn(8) {
		return
	}
	c := r.begin(&call{verb: asks, person: r.person, link: l, text: l.String()})
	pending, err := r.client.JoinGroup(r.ctx, l.Link, r.name)
	c.end(err)
	if err == nil {
		r.awaitJoin(pending, c)
	}
}

// resumeJoins waits for the requests of earlier runs.
func (r *run) resumeJoins() {
	all, _ := r.client.PendingJoins(r.ctx)
	for _, pending := range all {
		r.awaitJoin(pending, nil)
	}
}

func (r *run) awaitJoin(pending *client.PendingJoin, request *call) {
	c := r.begin(&call{verb: waits, person: r.person, after: request, text: "a link"})
	_, err := pending.Wait(r.ctx)
	c.end(err)
}

func (r *run) retain(dice sim.Dice) {
	c := r.begin(&call{verb: publishes, place: sim.Pick(dice, topics...), retains: true})
	_, err := r.client.Publish(r.ctx, c.place, []byte(c.text), client.Retain())
	c.end(err)
}

// publishSeveral sends a burst to the subscribers, and ends it with a retained value.
func (r *run) publishSeveral(dice sim.Dice) {
	if !dice.OneIn(3) {
		return
	}
	topic := sim.Pick(dice, topics...)
	r.burst(dice, topic, func(data []byte, options ...client.SendOption) error {
		_, err := r.client.Publish(r.ctx, topic, data, options...)
		return err
	})
	r.retain(dice)
}

func (r *run) sendToRoom(dice sim.Dice) {
	room := sim.Pick(dice, r.room.Load(), r.groupRoom.Load())
	if room == nil || dice.OneIn(2) {
		return
	}
	r.burst(dice, room.Name(), func(data []byte, options ...client.SendOption) error {
		_, err := room.Send(r.ctx, data, options...)
		return err
	})
}

// burst sends a few messages, many, or some large ones. It waits for each, or queues them all.
func (r *run) burst(dice sim.Dice, place string, send func([]byte, ...client.SendOption) error) {
	count, size := 2, 0
	switch dice.IntN(6) {
	case 0:
		count = 40
	case 1:
		count = 5
		size = 100 << 10
	}
	var options []client.SendOption
	if dice.OneIn(2) {
		options = append(options, client.NoWait())
	}
	var previous *call
	var queued []*call
	for range count {
		c := r.begin(&call{verb: publishes, place: place, after: previous, members: r.members()})
		err := send([]byte(c.text+strings.Repeat(" ", size)), options...)
		if err != nil {
			c.end(err)
			break
		}
		if options == nil {
			c.end(nil)
		} else {
			queued = append(queued, c)
		}
		previous = c
	}
	r.flush(queued)
}

// flush calls Flush, and then records the end of the calls that only queued their messages.
func (r *run) flush(queued []*call) {
	if len(queued) == 0 {
		return
	}
	err := r.client.Flush(r.ctx)
	if err != nil || r.hasEnded() {
		err = fmt.Errorf("%w, because Flush does not say which messages have failed: %v", client.ErrOutcomeUnknown, err)
	}
	for _, c := range queued {
		c.end(err)
	}
}

// subscribeAgain adds a subscription that overlaps the run's first subscription.
func (r *run) subscribeAgain(dice sim.Dice) {
	if dice.OneIn(3) {
		r.subscribe(sim.Pick(dice, "state/#", "state/+", "+/+"))
	}
}
