package groups

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// This file models what surrounds the machines: their drivers, the relay and the letters. Rosters are not
// signed, and a key block is a record of who can open it.

var groupID = crypto.GroupID{7}

var errCard = errors.New("no usable card")

func keyNumber(n int) crypto.PublicKey { return crypto.PublicKey{byte(n * 13)} }

// A world is one simulation. Client 0 owns the group.
type world struct {
	*rand.Rand
	now     int64
	clients []*client
	devices []*client // further devices of some clients, each with a storage of its own
	records map[crypto.PublicKey]Membership
	seconds []*client // secondary sessions, whose keys are those of clients
	relay   relay
	blocks  map[[16]byte]*block // by roster
	serial  int                 // of the last key, roster or token
	oracle  oracle
	verbose bool
	trace   *trace // may be nil
}

type relay struct {
	key     crypto.PublicKey
	left    map[crypto.PublicKey]uint32
	hostile bool
	current *roster.Roster
	past    []*roster.Roster // that it has had
	offered []*roster.Roster // including those that it has refused
}

type block struct {
	key     *crypto.GroupKey
	logKeys roster.LogKeys
	frames  map[crypto.PublicKey]sealedKey
}

type sealedKey struct {
	key    *crypto.GroupKey
	sender crypto.PublicKey
	id     [16]byte
	card   int
}

// lastingCard stands for the card that all devices of an identity can open.
const lastingCard = -1

func (k sealedKey) opensFor(c *client) bool {
	return k.key != nil && (k.card == c.card || k.card == lastingCard)
}

type role uint8

const (
	honest   role = iota
	stubborn      // ignores its removal, and so keeps its keys
)

type client struct {
	key     crypto.PublicKey
	role    role
	machine *Machine
	stored  *State
	backup  backup
	env     Env
	skew    int64
	card    int // changes when the storage is lost
	wake    int64
	refuses bool

	// These apply to the whole identity, and are set at its first device.
	lasting bool    // its lasting card is known
	reader  *client // the device that has last been given its letters

	recorded *Membership // what the machine was last told of the identity's record, on this connection

	secondary bool
	blocks    *client        // whose letters it does not get; may be nil
	notice    *roster.Roster // the latest of which the relay has yet to tell it

	tasks  []func() // answers that the driver owes the machine
	outbox []letter
	inbox  []*letter
	calls  map[int]func(Done)

	lastFetch int // fetches are numbered as they begin
	leftAfter int // the last one that began before a notice of leaving that has reached the relay
}

type backup struct {
	state *State
	knows []*removal
}

type letter struct {
	Letter
	to        *client // nil for a member that is never online
	card      int     // to which it is sealed, if it has a key
	delivered bool    // on this connection
}

// isMergeable reports whether a letter has the same ID as others like it, so that an inbox holds only one.
func (l *letter) isMergeable() bool { return l.Kind == ChangedSignal && !l.Push }

func (w *world) owner() *client { return w.clients[0] }

func (w *world) sessions() []*client { return slices.Concat(w.clients, w.devices, w.seconds) }

// allDevices returns the sessions that have a storage of their own.
func (w *world) allDevices() []*client { return slices.Concat(w.clients, w.devices) }

// anyDevice returns one of the devices of a client's identity.
func (w *world) anyDevice(c *client) *client {
	return pick(w, filter(w.allDevices(), func(d *client) bool { return d.key == c.key }))
}

func (w *world) find(k crypto.PublicKey) *client {
	if i := slices.IndexFunc(w.clients, func(c *client) bool { return c.key == k }); i >= 0 {
		return w.clients[i]
	}
	return nil
}

func (w *world) note(format string, args ...any) {
	if w.verbose {
		fmt.Println(w.now/second, fmt.Sprintf(format, describeAll(args)...))
	}
}

func (w *world) next() int {
	w.serial++
	return w.serial
}

func (w *world) chance(percent int) bool { return w.IntN(100) < percent }

func pick[T any](w *world, list []T) T { return list[w.IntN(len(list))] }

// start gives a client a new machine with its stored state.
func (w *world) start(c *client) {
	c.machine = &Machine{Self: c.key, Secondary: c.secondary, State: c.stored}
	if c.stored != nil {
		c.machine.Owner, c.machine.ID = w.owner().key, groupID
	}
	c.tasks, c.calls, c.env = nil, make(map[int]func(Done)), Env{}
	w.trace.start(c)
	w.step(c, Tick{})
}

// step feeds a machine an event, and performs the effects.
func (w *world) step(c *client, e Event) {
	m, before := c.machine, c.machine.State
	if c.env.Now = w.now + c.skew; c.env.RelayNow > 0 {
		c.env.RelayNow = w.now
	}
	named := m.Owner != crypto.PublicKey{}
	out := m.Step(c.env, e)
	w.trace.step(c, named, e, out)
	if w.verbose {
		w.note("%v: %v -> %v", c.key, e, out.Effects)
	}
	effects, crashes := out.Effects, w.oracle.faults && w.IntN(150) == 0
	if crashes && out.Store && w.chance(30) {
		w.crash(c)
		return
	} else if crashes {
		effects = effects[:w.IntN(len(effects)+1)]
	}
	if out.Store {
		c.stored = m.State
		w.note("    %v", m.State)
	} else if m.State != before {
		panic("the state has changed without Store")
	}
	w.oracle.stepped(c, before, e, out)
	c.wake = out.Wake
	for _, effect := range effects {
		w.perform(c, effect)
	}
	if crashes {
		for _, task := range slices.Clone(c.tasks) { // what is on its way may still happen
			if c.machine = nil; w.chance(50) {
				task()
			}
		}
		w.crash(c)
	}
}

func (w *world) crash(c *client) {
	w.note("%v crashes", c.key)
	w.oracle.crashed(c)
	w.start(c)
}

func (w *world) perform(c *client, effect Effect) {
	m, login := c.machine, c.env.Login
	answer := func(e Event) {
		if c.machine == m {
			w.step(c, e)
		}
	}
	isConnected := func() bool { return c.env.Login == login && c.env.Status == Online }
	later := func(f func()) { c.tasks = append(c.tasks, f) }
	// The relay acts in one task, and its reply arrives in another.
	ask := func(act func() Event, lost Event) {
		later(func() {
			if !isConnected() {
				answer(lost)
				return
			}
			reply := act()
			later(func() {
				if !isConnected() {
					reply = lost
				}
				answer(reply)
			})
		})
	}
	switch e := effect.(type) {
	case Fetch:
		c.lastFetch++
		number := c.lastFetch
		ask(func() Event {
			if e.Joined && c.leftAfter == number {
				fail(6, "an earlier fetch of %v makes the relay forget that it has left", c.key)
			}
			return w.fetch(c, e)
		}, Fetched{Err: ErrDisconnected})
	case Submit:
		ask(func() Event {
			w.oracle.fight(c)
			return Submitted{w.submit(e)}
		}, Submitted{ErrDisconnected})
	case Sign:
		signed := w.sign(c.key, e)
		w.oracle.signed(c, e, signed)
		later(func() {
			if e.Draft.IsHosted() && !isConnected() && w.chance(50) { // it was looking up cards
				signed = Signed{Err: ErrDisconnected}
			}
			answer(signed)
		})
	case Send:
		w.oracle.sending(c, e.Letters)
		lastFetch := c.lastFetch
		if c.stored.IsJoined() {
			lastFetch = 0 // it has been added again, so the relay may forget
		}
		later(func() {
			if r := w.relay.current; e.Left != 0 && isConnected() && r != nil && r.Has(c.key) {
				w.relay.left[c.key] = min(e.Left, r.Epoch)
				c.leftAfter = lastFetch
			}
			answer(Sent{w.queue(c, e.Letters)})
		})
	case Decide:
		later(func() { answer(Decided{!c.refuses || w.isAccepted(c)}) })
	case Done:
		done := c.calls[e.Token]
		if done == nil {
			panic(fmt.Sprint("Done for an unknown token: ", e.Token))
		}
		delete(c.calls, e.Token)
		done(e)
	}
}

func (w *world) runTask(c *client) {
	i := w.IntN(len(c.tasks))
	task := c.tasks[i]
	c.tasks = slices.Delete(c.tasks, i, i+1)
	task()
}

func (w *world) call(c *client, call Call, done func(Done)) {
	call.Token = w.next()
	c.calls[call.Token], c.machine.Owner, c.machine.ID = done, w.owner().key, groupID
	w.step(c, call)
}

func (w *world) connect(c *client) {
	if first := w.find(c.key); first.reader == c {
		first.reader = nil
	}
	c.recorded = nil
	c.env = Env{Login: c.env.Login + 1, Status: Connecting, RelayNow: c.env.RelayNow}
	c.notice = nil
	m, login := c.machine, c.env.Login
	w.oracle.connecting(c)
	onThisConnection := func(f func()) {
		c.tasks = append(c.tasks, func() {
			if c.machine == m && c.env.Login == login && c.env.Status != Offline {
				f()
			}
		})
	}
	onThisConnection(func() {
		c.env = Env{
			Login: login, Status: Online, RelayNow: w.now, Relay: w.relay.key,
			Logs: true, Listing: !c.secondary,
		}
		onThisConnection(func() {
			if r := w.shownTo(c); r != nil && c.env.Listing {
				m.Owner, m.ID = w.owner().key, groupID
				w.step(c, Listed{Roster: r.ID, Used: !w.hasLeft(c.key) && !w.chance(10), Left: w.hasLeft(c.key)})
			}
			c.env.Listing = false
			w.step(c, Tick{})
		})
		w.step(c, Tick{})
	})
	w.step(c, Tick{})
}

func (w *world) disconnect(c *client) {
	c.env = Env{Login: c.env.Login, RelayNow: c.env.RelayNow}
	w.step(c, Tick{})
}

// shownTo returns the roster that the relay shows a client, or nil.
func (w *world) shownTo(c *client) *roster.Roster {
	r := w.relay.current
	if w.relay.hostile && len(w.relay.offered) > 0 && w.chance(60) {
		r = pick(w, last(w.relay.offered, 6))
	}
	if r == nil || !r.Has(c.key) {
		return nil
	}
	return r
}

// hasLeft reports whether the relay remembers that a listed key has left.
func (w *world) hasLeft(k crypto.PublicKey) bool {
	r, epoch := w.relay.current, w.relay.left[k]
	if r == nil || epoch == 0 {
		return false
	}
	m, listed := r.Member(k)
	return listed && since(m, r) <= epoch
}

// notify has the relay tell the sessions concerned of its new roster. old may be nil.
func (w *world) notify(old *roster.Roster) {
	r := w.relay.current
	for _, c := range w.sessions() {
		if c.env.Status != Offline && (r.Has(c.key) || old != nil && old.Has(c.key)) {
			c.notice = r
		}
	}
}

// deliverNotice gives a session its notice. Some are lost in an overflow, which the relay reports instead.
func (w *world) deliverNotice(c *client) {
	r, e := c.notice, Noticed{Removed: true}
	c.notice = nil
	if c.stored.IsHosted() && w.chance(5) {
		e = Noticed{}
	} else if r.Has(c.key) {
		e = Noticed{Roster: r.ID, Epoch: r.Epoch}
	}
	w.oracle.noticing(c, r, e)
	w.step(c, e)
}

// fetch does what the relay and the driver do for a Fetch.
func (w *world) fetch(c *client, f Fetch) Fetched {
	if w.oracle.faults && c.machine != nil && c.machine.sync.isStale() && w.chance(3) {
		return Fetched{Err: errors.New("the store has failed")}
	}
	fetched := w.read(c, f)
	if fetched.Roster != nil {
		if f.Joined {
			delete(w.relay.left, c.key)
		}
		fetched.Left = filter(f.Adding, w.hasLeft)
		fetched.Framed = filter(f.Adding, func(k crypto.PublicKey) bool {
			return w.blocks[fetched.Roster.ID].frames[k].card == lastingCard
		})
		fetched.Recorded = !f.Joined && w.isAccepted(c)
	}
	return fetched
}

func (w *world) read(c *client, f Fetch) Fetched {
	r := w.shownTo(c)
	if r == nil || r.Relay != w.relay.key || f.Invitation && w.hasLeft(c.key) {
		w.oracle.atLogin[c] = nil // it has asked, and there is nothing to see
		return Fetched{}
	}
	b, isSame := w.blocks[r.ID], f.Have != nil && f.Have.ID == r.ID
	sealed := b.frames[c.key]
	if f.Whole {
		if sealed.opensFor(c) || slices.Contains(f.Candidates, b.key) {
			return Fetched{Roster: r, Key: b.key, LogKeys: b.logKeys, Complete: true}
		}
		return Fetched{Roster: r, Withheld: len(b.frames) == 0}
	} else if isSame {
		return Fetched{Roster: f.Have}
	}
	if w.relay.hostile && w.chance(50) {
		sealed = w.blocks[pick(w, last(w.relay.offered, 4)).ID].frames[c.key]
	}
	part := Fetched{Roster: withoutBlock(r)}
	if sealed.opensFor(c) && sealed.key.Epoch() == r.Epoch && r.IsAdmin(sealed.sender) && sealed.id == r.FrameID() {
		part.Key, part.LogKeys = sealed.key, logKeyOf(sealed.key)
		if sealed.key == b.key && !f.Invitation && (f.Have == nil || f.Have.ID != r.Previous && f.Have.Epoch != r.Epoch) {
			part.LogKeys, part.Complete = b.logKeys, true
		}
	}
	return part
}

func (w *world) submit(e Submit) error {
	r, relay := e.Roster, &w.relay
	relay.offered = append(relay.offered, r)
	if relay.hostile {
		w.oracle.published(r)
		if w.chance(30) {
			return pick(w, []error{nil, ErrOutrun, errors.New("refused")})
		}
	}
	switch old := relay.current; {
	case old != nil && old.ID == r.ID:
		return nil
	case r.CheckEpoch(timeOf(w.now)) != nil:
		return roster.ErrEpoch
	case old != nil && !r.Replaces(old, e.Repair):
		return ErrOutrun
	case old != nil && e.Basis != 0 && !r.Overrules(old, e.Basis):
		return ErrOutrun
	}
	w.oracle.published(r)
	old := relay.current
	w.oracle.replaces(r, old)
	relay.current, relay.past = r, append(relay.past, r)
	w.notify(old)
	return nil
}

func (w *world) sign(signer crypto.PublicKey, e Sign) Signed {
	r, key := e.Draft, e.Key
	if key == nil {
		b := binary.BigEndian.AppendUint32(slices.Clone(groupID[:]), r.Epoch)
		key, _ = crypto.ParseGroupKey(binary.BigEndian.AppendUint32(append(b, make([]byte, 28)...), uint32(w.next())))
	}
	r.Members = slices.SortedFunc(slices.Values(r.Members), func(a, b roster.Member) int { return int(a.Key[0]) - int(b.Key[0]) })
	r.Admins.Keys = slices.Compact(slices.SortedFunc(slices.Values(r.Admins.Keys), func(a, b crypto.PublicKey) int { return int(a[0]) - int(b[0]) }))
	r.Signer = signer
	binary.BigEndian.PutUint16(r.ID[:], uint16(w.next()))
	if r.IsHosted() {
		r.KeyBlock = []byte{1}
		earlier := filter(e.LogKeys, func(k roster.EpochKey) bool { return k.Epoch <= r.Epoch && k != logKeyOf(key)[0] })
		b, id := &block{key, append(earlier, logKeyOf(key)...), make(map[crypto.PublicKey]sealedKey)}, r.FrameID()
		for _, c := range w.clients {
			if !r.Has(c.key) {
				continue
			}
			b.frames[c.key] = sealedKey{key, signer, id, c.card}
			if c.lasting {
				b.frames[c.key] = sealedKey{key, signer, id, lastingCard}
				continue
			}
			if old := w.blocks[idOf(e.Base)]; e.Key != nil && old != nil && old.frames[c.key].id == id && r.IsAdmin(old.frames[c.key].sender) && !slices.Contains(e.Renew, c.key) {
				b.frames[c.key] = old.frames[c.key]
			}
		}
		w.blocks[r.ID] = b
	}
	return Signed{Roster: &r, Key: key, LogKeys: logKeyOf(key)}
}

func logKeyOf(key *crypto.GroupKey) roster.LogKeys {
	return roster.LogKeys{{Epoch: key.Epoch(), Key: roster.LogKey(key.Content().Data[20:])}}
}

// queue puts letters into a client's outbox, which survives a crash.
func (w *world) queue(c *client, letters []Letter) (failures []Failure) {
	for _, l := range letters {
		to := w.find(l.Peer)
		switch {
		case to == nil:
		case l.Key != nil && w.oracle.faults && w.chance(2):
			if !slices.Contains(failures, Failure{l.Peer, errCard}) {
				failures = append(failures, Failure{l.Peer, errCard})
			}
		default:
			if l.Peer = c.key; l.Roster != nil {
				l.Roster = withoutBlock(l.Roster)
			}
			c.outbox = append(c.outbox, letter{Letter: l, to: to, card: to.card})
		}
	}
	return failures
}

func (w *world) flush(c *client) {
	for _, l := range c.outbox {
		isMerged := l.isMergeable() && slices.ContainsFunc(l.to.inbox, func(waiting *letter) bool {
			return waiting.isMergeable() && waiting.Peer == l.Peer
		})
		if !isMerged && (l.to.blocks == nil || l.to.blocks.key != c.key) {
			l.to.inbox = append(l.to.inbox, &l)
		}
	}
	c.outbox = nil
}

// deliver gives a client its next letter, and reports whether there was one.
func (w *world) deliver(c *client) bool {
	first := w.find(c.key)
	if c.secondary || c.env.Status == Offline {
		return false
	}
	if first.reader == nil || first.reader.env.Status == Offline {
		first.reader = c
		for _, l := range first.inbox {
			l.delivered = false
		}
	}
	i := slices.IndexFunc(first.inbox, func(l *letter) bool { return !l.delivered })
	if i < 0 || first.reader != c {
		return false
	}
	l := first.inbox[i]
	l.delivered = true
	acknowledge := func() { first.inbox = without(first.inbox, []*letter{l}) }
	switch {
	case l.Key != nil && l.card != c.card, c.role == stubborn && l.Kind == RemovedSignal:
		acknowledge()
	default:
		e := Received{Token: w.next(), Letter: l.Letter}
		if l.Kind == RosterLetter {
			e.LogKeys = logKeyOf(l.Key)
		}
		if l.Kind > NeedKeySignal {
			c.machine.Owner, c.machine.ID = w.owner().key, groupID
		}
		c.calls[e.Token] = func(d Done) {
			if d.Err != ErrDisconnected && d.Err != ErrKeyLost {
				acknowledge()
			}
		}
		w.step(c, e)
	}
	return true
}

// isAccepted reports whether the identity's record has the group.
func (w *world) isAccepted(c *client) bool {
	recorded, isRecorded := w.records[c.key]
	return isRecorded && recorded.Merge(c.stored.Membership(c.key)).IsActive()
}

// syncRecord does what a driver does with the identity's record of groups, and reports whether anything was due.
func (w *world) syncRecord(c *client) bool {
	if w.records == nil || c.env.Status != Online {
		return false
	}
	recorded, isRecorded := w.records[c.key]
	merged := recorded.Merge(c.stored.Membership(c.key))
	switch {
	case !isRecorded && !c.stored.IsHosted():
		return false
	case !isRecorded || merged.IsActive() != recorded.IsActive():
		w.records[c.key] = merged
	case merged.IsActive() == c.stored.IsJoined(), merged.IsActive() && c.recorded != nil && *c.recorded == recorded:
		return false
	case !merged.IsActive() || !c.secondary:
		c.recorded, c.machine.Owner, c.machine.ID = &recorded, w.owner().key, groupID
		w.step(c, Recorded{recorded})
	default:
		return false
	}
	return true
}

// work lets one client do the next thing that it has to, and reports whether any had something.
func (w *world) work() bool {
	sessions := w.sessions()
	first := w.IntN(len(sessions))
	for i := range sessions {
		switch c := sessions[(first+i)%len(sessions)]; {
		case c.notice != nil && c.env.Status != Offline && (len(c.tasks) == 0 || w.chance(30)):
			w.deliverNotice(c)
		case len(c.outbox) > 0 && c.env.Status != Offline:
			w.flush(c)
		case (len(c.tasks) == 0 || w.chance(50)) && w.deliver(c):
		case (len(c.tasks) == 0 || w.chance(30)) && w.syncRecord(c):
		case len(c.tasks) > 0:
			w.runTask(c)
		case c.wake != 0 && c.wake <= w.now+c.skew:
			w.step(c, Tick{})
		default:
			continue
		}
		return true
	}
	return false
}
