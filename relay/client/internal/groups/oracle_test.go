package groups

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// An oracle checks the rules of spec groups.md. It goes by what has really happened: the ancestry of all
// rosters, and who has been given which key. It never looks into a Ledger.
type oracle struct {
	w      *world
	faults bool // may happen now

	rosters   map[[16]byte]*signedRoster
	holders   map[*crypto.GroupKey][]crypto.PublicKey
	removals  []*removal
	additions []*signedRoster // made by a call that adds keys or names admins
	knows     map[*client][]*removal
	atLogin   map[*client]*roster.Roster // the honest relay's, or that of its latest notice
	lastBlock map[*client]int64          // when it last fetched a whole one

	missedArrival []crypto.PublicKey // of which a client does not know the roster, at a relay that has lost some
	fighter       *client            // answers each of the owner's changes with one of its own
	toldOfRemoval map[*client]int    // the login in which a session has had the notice of its own
	lettersSent   int
	wasHostile    bool
	lostRosters   bool // the relay has been emptied, restored or replaced
	lostStorage   bool
	lostLetters   bool
	rekeyedBlind  bool // somebody has started an epoch without the earlier log keys
}

type signedRoster struct {
	*roster.Roster
	parent *signedRoster

	added, removed []crypto.PublicKey // by the call that has made it
	bySecondary    bool
	device         *client // that has signed it, or nil
}

type removal struct {
	key     crypto.PublicKey
	by      *signedRoster
	shownBy crypto.PublicKey // the signer of the roster from which a client has learned it
}

// A violation ends a simulation.
type violation string

func fail(rule int, format string, args ...any) {
	panic(violation(fmt.Sprintf("rule %d: ", rule) + fmt.Sprintf(format, describeAll(args)...)))
}

func timeOf(millis int64) time.Time { return time.UnixMilli(millis) }

func (r *signedRoster) descendsFrom(ancestor *signedRoster) bool {
	for ; r != nil && r != ancestor; r = r.parent {
	}
	return r != nil
}

// stands reports whether nobody has legitimately undone a removal: by adding the key or naming it an admin
// later or at the same time, or by demoting its witness without knowing of it.
func (o *oracle) stands(x *removal) bool {
	for _, r := range o.additions {
		isNewList := r.parent == nil || r.Admins.Serial != r.parent.Admins.Serial
		wasKnown := x.by.descendsFrom(r) || r.Signer == x.by.Signer && r.device == x.by.device && slices.Contains(x.by.removed, x.key) && slices.Compare(r.ID[:], x.by.ID[:]) < 0 && !o.lostStorage
		switch {
		case wasKnown:
		case slices.Contains(r.added, x.key), isNewList && r.IsAdmin(x.key):
			return false
		case isNewList && !r.IsAdmin(x.shownBy) && !r.descendsFrom(x.by):
			return false
		}
	}
	return true
}

func (o *oracle) hasRemoved(c *client, k crypto.PublicKey) bool {
	return slices.ContainsFunc(o.knows[c], func(x *removal) bool { return x.key == k && o.stands(x) })
}

func (o *oracle) record(e Sign, signed Signed, ch change) {
	r := &signedRoster{Roster: signed.Roster, parent: o.rosters[idOf(e.Base)], added: ch.add, removed: ch.remove}
	o.rosters[r.ID] = r
	if len(ch.add) > 0 || r.parent != nil && r.Admins.Serial != r.parent.Admins.Serial {
		o.additions = append(o.additions, r)
	}
	for _, k := range keysOf(r.Members) {
		if !r.IsHosted() { // letters may follow at any time
			o.give(signed.Key, k)
		}
	}
	if r.parent != nil {
		for _, k := range without(keysOf(r.parent.Members), keysOf(r.Members)) {
			o.removals = append(o.removals, &removal{k, r, r.Signer})
		}
	}
}

func (o *oracle) signed(c *client, e Sign, signed Signed) {
	j := c.machine.job
	o.record(e, signed, j.change)
	o.rosters[signed.Roster.ID].bySecondary, o.rosters[signed.Roster.ID].device = c.secondary, c
	if c.secondary {
		o.rosters[signed.Roster.ID].device = o.w.find(c.key)
	}
	for _, m := range signed.Roster.Members {
		if o.hasRemoved(c, m.Key) {
			fail(1, "%v lists %v, whose removal it knows of", c.key, m.Key)
		}
	}
	if int64(signed.Roster.Epoch) > o.w.now/second+26*3600 {
		fail(6, "%v has put the epoch out of reach", c.key)
	}
	if s := c.machine.State; s.IsHosted() && (!s.HasKey() || s.LacksLogKeys) {
		o.rekeyedBlind = true
		theirs := c.machine.sync.theirs
		isLoss := !s.HasKey() && len(o.w.blocks[s.Roster.ID].frames) > 0
		if c.machine.sync.verdict == behind { // a restored relay has no later entries
			isLoss = len(without(o.w.blocks[theirs.ID].logKeys, e.LogKeys)) > 0 && s.IsAdmin(theirs.Signer)
		}
		if isLoss && !j.call.acceptsLoss && c.machine.sync.verdict != missing && !o.wasHostile { // an emptied relay has no logs
			fail(6, "%v signs a key block without the log keys", c.key)
		}
	}
}

func (o *oracle) give(key *crypto.GroupKey, to crypto.PublicKey) {
	if !slices.Contains(o.holders[key], to) {
		o.holders[key] = append(o.holders[key], to)
	}
}

// published is called when the members of a roster can get at its key block.
func (o *oracle) published(r *roster.Roster) {
	for _, k := range keysOf(r.Members) {
		o.give(o.w.blocks[r.ID].key, k)
	}
}

// replaces checks that the owner's devices do not overtake each other at a relay that has lost nothing.
func (o *oracle) replaces(r, old *roster.Roster) {
	if old == nil || r.Previous == old.ID || o.wasHostile || o.lostRosters || o.lostStorage {
		return
	}
	if old.Signer == r.Signer && o.rosters[old.ID].device != o.rosters[r.ID].device {
		fail(6, "%v overtakes a change that it has made on another device", r.Signer)
	}
}

func (o *oracle) sending(c *client, letters []Letter) {
	o.lettersSent += len(letters)
	for _, l := range letters {
		if l.Key == nil {
			continue
		}
		if o.give(l.Key, l.Peer); o.hasRemoved(c, l.Peer) {
			fail(1, "%v mails a key to %v, whose removal it knows of", c.key, l.Peer)
		}
		if s := c.machine.State; !s.Has(l.Peer) {
			fail(5, "%v mails a key to %v, who is not on its roster", c.key, l.Peer)
		}
	}
}

func (o *oracle) connecting(c *client) {
	if o.atLogin[c] = o.w.relay.current; o.w.relay.hostile {
		o.atLogin[c] = nil
	}
}

func (o *oracle) crashed(c *client) { o.atLogin[c], o.toldOfRemoval[c] = nil, 0 }

// noticing is called before a session gets the notice e of the roster r.
func (o *oracle) noticing(c *client, r *roster.Roster, e Noticed) {
	o.toldOfRemoval[c] = 0
	switch {
	case o.w.relay.hostile || !c.stored.IsHosted():
	case e.Removed:
		o.toldOfRemoval[c] = c.env.Login
	case r.Epoch > c.stored.Roster.Epoch && r.Signer != c.key:
		o.atLogin[c] = r
	}
}

// checkResult fails if a call ends with an error that only a fault of the relay or of a storage can explain.
func (o *oracle) checkResult(c *client, op Op, err error) {
	if err == ErrDisconnected && op != Compare && op != Leave {
		fail(8, "a change of %v does not wait for the next connection", c.key)
	}
	if o.wasHostile || o.lostRosters || o.lostStorage {
		return
	}
	r, s := o.w.relay.current, c.machine.State
	if err == ErrBehind || err == ErrNotHosted && s.IsHosted() && idOf(r) == s.Roster.ID {
		fail(8, "a call of %v fails although nothing is wrong: %v", c.key, err)
	}
}

// stepped checks a client after a step.
func (o *oracle) stepped(c *client, before *State, e Event, out Output) {
	if m := c.machine; !before.IsJoined() && m.State.IsJoined() && m.Err() == ErrRemoved {
		fail(4, "%v has joined again, but still reports its earlier removal", c.key)
	}
	s := c.machine.State
	if before.IsJoined() && s.HasEnded() {
		o.checkEnd(c, e)
	}
	if !s.IsJoined() {
		o.knows[c] = nil
		return
	}
	if before.IsJoined() && before.Roster != nil && s.Roster != nil && before.Roster.ID != s.Roster.ID {
		o.learn(c, o.rosters[before.Roster.ID], o.rosters[s.Roster.ID])
		if s.Roster.Previous != before.Roster.ID && o.lostRosters {
			o.missedArrival = append(o.missedArrival, without(s.Members, before.Members)...)
		}
	}
	for _, x := range o.knows[c] {
		if !o.stands(x) {
			continue
		}
		if s.Err() == nil && slices.Contains(o.holders[s.Latest()], x.key) {
			fail(1, "%v writes under %v, which the removed %v has", c.key, s.Latest(), x.key)
		}
		for _, k := range s.Keys {
			if slices.Contains(o.holders[k.Key], x.key) && s.Admits(c.key, x.key, k.Key) {
				fail(3, "%v accepts what the removed %v writes under %v", c.key, x.key, k.Key)
			}
		}
	}
	if before.IsJoined() && out.Store && len(without(before.LogKeys, s.LogKeys)) > 0 {
		fail(3, "%v has lost a log key", c.key)
	}
	if r := o.atLogin[c]; r != nil && r.Has(c.key) && r.Relay == o.w.relay.key && c.env.Status != Offline && s.IsHosted() && before.IsHosted() && !c.machine.Holding() {
		if o.atLogin[c] = nil; order(s.Roster, r) < 0 && o.w.relay.current.Has(c.key) {
			fail(3, "%v takes publications before it has seen the relay's roster", c.key)
		}
	} else if !s.IsHosted() {
		o.atLogin[c] = nil
	}
	for _, effect := range out.Effects {
		f, isFetch := effect.(Fetch)
		if isFetch && f.Whole && f.Have == nil && len(s.Members) > smallGroup && !s.IsAdmin(c.key) && !o.wasHostile && !o.lostStorage && !o.lostRosters {
			if o.w.now-o.lastBlock[c] < hour && !o.faults && o.fighter == nil {
				fail(7, "%v downloads whole key blocks too often", c.key)
			}
			o.lastBlock[c] = o.w.now
		}
	}
}

// learn notes the removals that a client can tell from having had two rosters in a row.
func (o *oracle) learn(c *client, old, r *signedRoster) {
	for _, x := range o.removals {
		if old.Has(x.key) && !r.Has(x.key) && r.descendsFrom(x.by) && x.by != old && x.by.descendsFrom(old) {
			o.knows[c] = append(slices.Clip(o.knows[c]), &removal{x.key, x.by, r.Signer})
		}
	}
}

// checkEnd fails if the signal of a former admin has ended a membership that the relay's roster upholds.
func (o *oracle) checkEnd(c *client, e Event) {
	if in, ok := e.(Received); ok && in.Letter.Kind == RemovedSignal && in.Letter.Peer != o.w.owner().key {
		if r := o.w.relay.current; r != nil && r.Has(c.key) && !r.IsAdmin(in.Letter.Peer) && !o.w.relay.hostile {
			fail(3, "%v has destroyed its keys for the former admin %v", c.key, in.Letter.Peer)
		}
	}
}

// fight lets the fighter replace the relay's roster just before the owner's change arrives.
func (o *oracle) fight(c *client) {
	w, old := o.w, o.w.relay.current
	if o.fighter == nil || c != w.owner() || old == nil || !old.IsAdmin(o.fighter.key) || old.Serial == math.MaxUint32 {
		return
	}
	b := w.blocks[old.ID]
	e := Sign{Draft: *old, Base: old, Key: b.key, LogKeys: b.logKeys}
	e.Draft.Previous, e.Draft.Serial = old.ID, old.Serial+1
	if highest := uint32(w.now/second) + 24*3600; w.chance(30) && highest > old.Epoch {
		e.Key, e.Draft.Epoch = nil, highest
	} else if w.chance(10) {
		e.Draft.Serial = math.MaxUint32
	}
	signed := w.sign(o.fighter.key, e)
	if e.Key == nil && w.chance(30) {
		clear(w.blocks[signed.Roster.ID].frames)
		o.rekeyedBlind = true
	}
	o.record(e, signed, change{})
	w.note("%v fights with %v", o.fighter.key, signed.Roster)
	if w.submit(Submit{Roster: signed.Roster}) == nil {
		for _, to := range w.clients {
			w.queue(o.fighter, []Letter{{Kind: ChangedSignal, Peer: to.key}})
		}
	}
}
