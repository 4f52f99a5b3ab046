package groups

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

var simulations = flag.Int("simulations", 0, "how many simulations to run; by default 500, or 2000 with -long; 1 prints its steps")

func simulationCount() int {
	if testenv.Quick() {
		return cmp.Or(*simulations, 500)
	}
	return cmp.Or(*simulations, 2000)
}

func TestSimulation(t *testing.T) {
	before := debug.SetGCPercent(1000) // the heap is tiny
	t.Cleanup(func() { debug.SetGCPercent(before) })
	firstSeed := testenv.Seed(t)
	workers := runtime.GOMAXPROCS(0)
	var failed atomic.Bool
	for worker := range workers {
		t.Run(fmt.Sprint(worker), func(t *testing.T) {
			t.Parallel()
			for i := worker; i < simulationCount() && !failed.Load(); i += workers {
				seed := firstSeed + uint64(i)
				if problem := simulate(seed, nil); problem != "" {
					failed.Store(true)
					t.Errorf("%s (repeat with TEST_SEED=%d and -simulations 1)", problem, seed)
				}
			}
		})
	}
}

// rareSeeds lead to cases that the usual number of simulations does not reach.
var rareSeeds = []uint64{
	385262904, // an outdated owner removes a member that has joined again in an epoch ahead of the time
}

func TestRareSimulations(t *testing.T) {
	for _, seed := range rareSeeds {
		if problem := simulate(seed, nil); problem != "" {
			t.Errorf("%s (repeat with TestSimulation, TEST_SEED=%d and -simulations 1)", problem, seed)
		}
	}
}

// simulate runs one simulation, and returns the first violation of a rule, if any.
func simulate(seed uint64, trace *trace) (problem string) {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), now: 1_800_000_000 * second, blocks: make(map[[16]byte]*block), trace: trace, verbose: *simulations == 1}
	defer func() {
		switch v := recover().(type) {
		case nil:
		case violation:
			problem = string(v)
		default:
			problem = fmt.Sprintf("%v\n%s", v, debug.Stack())
		}
	}()
	s := newScenario(w)
	for range 5 + w.IntN(25) {
		s.act()
		for range pick(w, []int{0, 2, 8, 30, 200}) {
			if !w.work() {
				s.checkSessions()
				break
			}
		}
		w.now += pick(w, []int64{0, 0, 0, second, minute, 2 * hour})
	}
	s.heal()
	s.checkOutcome()
	return ""
}

// A scenario makes calls and faults at random, and then checks where they have led.
type scenario struct {
	*world
	faults      []func(*client) // those that this run has
	calls       []*madeCall
	acceptsLoss bool               // in the calls that it makes
	liedTo      []crypto.PublicKey // by the fighter, who may be an admin again when they hear it
}

type madeCall struct {
	by           *client
	op           Op
	keys         []crypto.PublicKey
	start        int // in the order of all starts and ends
	end          int
	result       *signedRoster // the caller's roster if it has succeeded
	wasInvited   bool          // at the start, its caller was not a member
	knowsLeaving bool          // at the start of an Add, its caller could tell that the key may have left
	wasNeedless  bool          // an Add has found its key on the relay's roster, and has not signed another
	isCalm       bool          // no letter or answer was on its way at the start
}

func newScenario(w *world) *scenario {
	s := &scenario{world: w}
	w.relay = relay{key: crypto.PublicKey{255}, left: make(map[crypto.PublicKey]uint32)}
	if w.chance(70) {
		w.records = make(map[crypto.PublicKey]Membership)
	}
	w.oracle = oracle{
		w: w, rosters: make(map[[16]byte]*signedRoster), holders: make(map[*crypto.GroupKey][]crypto.PublicKey),
		knows: make(map[*client][]*removal), atLogin: make(map[*client]*roster.Roster), lastBlock: make(map[*client]int64),
		toldOfRemoval: make(map[*client]int),
	}
	var members []crypto.PublicKey
	for i := range 3 + w.IntN(6) {
		c := &client{key: keyNumber(i + 1)}
		if i > 2 && w.chance(15) {
			c.role = stubborn
		}
		c.lasting = w.records != nil && w.chance(60)
		if w.chance(10) {
			c.skew = pick(w, []int64{-365 * day, 365 * day})
		}
		if w.clients = append(w.clients, c); i > 0 && w.chance(70) {
			members = append(members, c.key)
		}
	}
	if w.chance(30) { // members that never come online make the group large
		for i := range smallGroup + 1 {
			members = append(members, keyNumber(10+i))
		}
	}
	for _, c := range w.clients {
		w.start(c)
		w.connect(c)
	}
	s.settle()
	s.call(w.owner(), Create)
	s.call(w.owner(), Add, members...)
	if w.chance(75) {
		s.call(w.owner(), SetAdmins, filter(members, func(k crypto.PublicKey) bool { return k == keyNumber(2) || k == keyNumber(3) })...)
	}
	s.settle()
	for range w.IntN(3) {
		w.seconds = append(w.seconds, &client{key: w.clients[w.IntN(3)].key, secondary: true})
		s.restartSecondary(w.seconds[len(w.seconds)-1])
	}
	if w.records != nil && w.owner().stored.IsHosted() {
		for range w.IntN(4) {
			s.addDevice(pick(w, []*client{w.clients[0], w.clients[0], w.clients[1], w.clients[2]}))
		}
	}
	for _, fault := range []func(*client){s.loseLetters, s.blockOwner, s.restoreRelay, s.turnHostile, s.loseStorage, s.restoreStorage, s.fight, s.replaceRelay} {
		if w.chance(30) {
			s.faults = append(s.faults, fault)
		}
	}
	w.oracle.faults = true
	return s
}

func (s *scenario) call(c *client, op Op, keys ...crypto.PublicKey) *madeCall {
	made := &madeCall{by: c, op: op, keys: keys, start: s.next(), isCalm: !slices.ContainsFunc(s.allDevices(), func(c *client) bool {
		return len(c.tasks)+len(c.inbox)+len(c.outbox) > 0
	})}
	made.wasInvited = !c.stored.IsJoined()
	if r := s.relay.current; op == Add && r != nil && len(keys) == 1 && c.stored.IsHosted() {
		made.knowsLeaving = s.hasLeft(keys[0]) || c.key != s.owner().key && r.IsAdmin(keys[0])
	}
	s.calls = append(s.calls, made)
	additions := len(s.oracle.additions)
	isOwn := func(r *signedRoster) bool { return r.device == c && slices.Equal(r.added, keys) }
	s.world.call(c, Call{Op: op, Keys: keys, AcceptsLoss: s.acceptsLoss}, func(d Done) {
		s.oracle.checkResult(c, op, d.Err)
		if made.end = s.next(); d.Err == nil && c.machine.State.IsJoined() {
			made.result = s.oracle.rosters[idOf(c.machine.State.Roster)]
			made.wasNeedless = op == Add && c.machine.State.IsHosted() && !slices.ContainsFunc(s.oracle.additions[additions:], isOwn)
		}
	})
	return made
}

// act makes one call or fault.
func (s *scenario) act() {
	c, other := pick(s.world, s.allDevices()), s.anyDevice(pick(s.world, s.clients[1:]))
	admin := s.anyDevice(pick(s.world, []*client{s.clients[0], s.clients[0], s.clients[1], s.clients[2]}))
	switch n := s.IntN(128); {
	case n >= 125:
		s.addTwice(admin, other)
	case n >= 120:
		s.changeAdminsAtOnce(other)
	case n >= 115:
		s.find(other.key).lasting = s.records != nil
		s.reseal(admin)
	case n >= 108 && len(s.seconds) > 0:
		s.useSecondary(pick(s.world, s.seconds))
	case n >= 104:
		s.changeTwice(c, other)
	case n >= 100:
		s.leaveAndReturn(admin, other)
	case n < 15:
		s.call(admin, Add, other.key)
	case n < 30:
		s.call(admin, Remove, other.key)
	case n < 35:
		s.call(s.anyDevice(s.owner()), SetAdmins, filter([]crypto.PublicKey{keyNumber(2), keyNumber(3)}, func(crypto.PublicKey) bool { return s.chance(60) })...)
	case n < 39:
		if s.call(other, Leave); s.chance(50) {
			s.call(admin, Add, other.key)
		}
	case n < 45:
		s.call(c, pick(s.world, []Op{Host, Share, Compare}))
	case n < 48:
		s.step(c, pick(s.world, []Event{Late{}, Outdated{other.key}}))
	case n < 50:
		c.refuses = !c.refuses
	case n < 54:
		c.backup = backup{c.stored, s.oracle.knows[c]}
	case n < 80 && c.env.Status == Offline:
		s.connect(c)
	case n < 70:
		s.disconnect(c)
	case n < 85 || len(s.faults) == 0:
		s.connect(admin)
	default:
		pick(s.world, s.faults)(c)
	}
}

// addDevice starts another device of a client's identity, without storage.
func (s *scenario) addDevice(first *client) {
	first.lasting = true
	s.reseal(s.owner())
	s.settle()
	c := &client{key: first.key, card: first.card}
	s.devices = append(s.devices, c)
	s.start(c)
	s.connect(c)
	before := s.oracle.lettersSent
	s.settle()
	if s.oracle.lettersSent != before {
		fail(7, "a new device of %v has caused letters", c.key)
	}
}

func (s *scenario) reseal(c *client) {
	s.world.call(c, Call{Op: Reseal, Roster: idOf(rosterOf(c.stored))}, func(Done) {})
}

// changeAdminsAtOnce has one of the owner's devices remove an admin, who changes the roster first during all of the
// patient attempts. Another device of the owner makes changes during the next attempt.
func (s *scenario) changeAdminsAtOnce(other *client) {
	phone, laptop, admin := s.owner(), s.anyDevice(s.owner()), s.clients[1]
	runAlone := func(c *client, isDone func() bool) {
		for len(c.tasks) > 0 && !isDone() {
			s.runTask(c)
		}
	}
	never := func() bool { return false }
	hasSigned := func(attempts int) func() bool {
		return func() bool {
			j := phone.machine.job
			return j != nil && j.call != nil && j.call.attempts >= attempts && j.signed.Roster != nil
		}
	}
	s.call(phone, Remove, admin.key)
	for attempt := range patientAttempts {
		runAlone(phone, hasSigned(attempt))
		s.call(admin, pick(s.world, []Op{Share, Share, Remove}), other.key)
		runAlone(admin, never)
	}
	runAlone(phone, hasSigned(patientAttempts))
	s.call(laptop, pick(s.world, []Op{Add, Remove}), other.key)
	if s.chance(50) {
		s.call(laptop, Remove, keyNumber(3))
	}
	runAlone(laptop, never)
}

// restartSecondary starts a secondary session with what the primary one has stored.
func (s *scenario) restartSecondary(c *client) {
	primary := s.find(c.key)
	c.stored, c.card, c.outbox = primary.stored, primary.card, nil
	s.oracle.knows[c] = s.oracle.knows[primary]
	s.crash(c)
	s.connect(c)
}

func (s *scenario) useSecondary(c *client) {
	switch s.IntN(4) {
	case 0:
		s.restartSecondary(c)
	case 1:
		s.connect(c)
	case 2:
		s.step(c, Late{})
	default:
		s.call(c, Compare)
	}
}

// leaveAndReturn has a member leave, possibly while the owner is away, and then has it added again.
func (s *scenario) leaveAndReturn(admin, member *client) {
	if admin.key != s.owner().key && s.chance(70) {
		s.disconnect(s.owner())
	}
	s.call(member, Leave)
	s.settle()
	left := member.stored
	add := s.call(admin, Add, member.key)
	s.settle()
	o := &s.oracle
	if add.result == nil || admin.key == member.key || !add.knowsLeaving || !left.HasEnded() || o.wasHostile || o.lostRosters || o.lostStorage {
		return
	}
	if add.result.Has(member.key) && !left.mayRejoin(member.key, add.result.Roster) {
		fail(6, "%v was added again, and cannot return", member.key)
	}
}

// addTwice has a key added again when all are at rest, which needs no roster.
func (s *scenario) addTwice(admin, member *client) {
	first := s.call(admin, Add, member.key)
	s.settle()
	r, o := s.relay.current, &s.oracle
	if first.result == nil || r == nil || r.ID != first.result.ID || o.wasHostile || o.lostRosters || o.lostStorage {
		return
	}
	isIn := !s.hasLeft(member.key) && !r.IsAdmin(member.key) && s.blocks[r.ID].frames[member.key].card == lastingCard
	second := s.call(admin, Add, member.key)
	s.settle()
	if isIn && second.result != nil && second.result.ID != r.ID && slices.Contains(second.result.added, member.key) {
		fail(7, "%v signs a roster to add %v, who is a member", admin.key, member.key)
	}
}

// changeTwice has the owner make two changes in a row, while a busy member keeps comparing.
func (s *scenario) changeTwice(busy, other *client) {
	s.call(s.owner(), Remove, other.key)
	s.call(s.owner(), Add, other.key)
	for range 4 {
		s.call(busy, Compare)
		for range s.IntN(30) {
			s.work()
		}
	}
}

func (s *scenario) blockOwner(c *client) {
	s.note("%v blocks the owner", c.key)
	c.blocks, s.oracle.lostLetters = s.owner(), true
}

func (s *scenario) loseLetters(c *client) {
	s.note("the letters of %v expire", c.key)
	s.find(c.key).inbox, s.oracle.lostLetters = nil, true
}

// restartRelay restarts the relay with a roster, which may be nil. Most clients reconnect.
func (s *scenario) restartRelay(r *roster.Roster) {
	s.note("the relay restarts with %v", r)
	s.relay.current, s.oracle.lostRosters, s.oracle.lostLetters = r, true, true
	clear(s.relay.left)
	for _, c := range s.sessions() {
		c.inbox, s.oracle.atLogin[c] = nil, nil
		if s.disconnect(c); s.chance(60) {
			s.connect(c)
		}
	}
}

func (s *scenario) restoreRelay(*client) {
	s.restartRelay(pick(s.world, append(last(s.relay.past, 4), nil, nil)))
}

func (s *scenario) replaceRelay(*client) {
	s.relay.key[0]--
	s.relay.past = nil
	if s.restartRelay(pick(s.world, []*roster.Roster{nil, s.relay.current})); s.owner().stored.IsHosted() {
		s.call(s.owner(), Move)
	}
}

func (s *scenario) turnHostile(*client) {
	s.relay.hostile, s.oracle.wasHostile = !s.relay.hostile, true
	s.note("the relay is hostile: %v", s.relay.hostile)
	clear(s.oracle.atLogin)
}

func (s *scenario) loseStorage(c *client) {
	card := s.next()
	for _, d := range s.allDevices() {
		if d.key == c.key {
			d.card = card
		}
	}
	c.backup = backup{}
	s.restoreStorage(c)
}

func (s *scenario) restoreStorage(c *client) {
	s.note("the storage of %v becomes %v", c.key, c.backup.state)
	c.stored, s.oracle.knows[c], c.outbox, s.oracle.lostStorage = c.backup.state, c.backup.knows, nil, true
	s.crash(c)
}

// fight has the owner remove an admin that resists, and that afterwards tells the others that they are removed.
func (s *scenario) fight(*client) {
	fighter, owner := s.clients[1], s.owner()
	if r := s.relay.current; r == nil || !r.IsAdmin(fighter.key) || s.relay.hostile || !owner.stored.IsHosted() || owner.stored.Roster.Relay != s.relay.key {
		return
	}
	s.oracle.fighter, s.oracle.faults = fighter, false
	s.connect(owner)
	s.acceptsLoss = !owner.stored.HasKey()
	removal := s.call(owner, Remove, fighter.key)
	s.acceptsLoss = false
	for s.settle(); removal.end == 0 && owner.wake != 0; s.settle() { // earlier calls may wait for the key
		s.now += keyWait
	}
	if removal.result == nil || s.relay.current.Has(fighter.key) && !s.oracle.lostRosters && !s.oracle.wasHostile && !s.oracle.lostStorage && !s.wasAddedSince(fighter.key, 0) {
		fail(2, "the owner cannot remove %v", fighter.key)
	}
	s.oracle.fighter, s.oracle.faults = nil, true
	if !s.relay.current.IsAdmin(fighter.key) {
		s.liedTo = append(s.liedTo, pick(s.world, s.clients[2:]).key)
		s.queue(fighter, []Letter{{Kind: RemovedSignal, Peer: s.liedTo[len(s.liedTo)-1], Epoch: 1<<32 - 1}})
	}
}

func (s *scenario) wasAddedSince(k crypto.PublicKey, start int) bool {
	return slices.ContainsFunc(s.calls[2:], func(c *madeCall) bool { return c.op == Add && c.start > start && slices.Contains(c.keys, k) })
}

func (s *scenario) settle() {
	for steps := 0; s.work(); steps++ {
		if steps > 20_000 {
			fail(4, "the clients never come to rest")
		}
	}
}

// heal ends the faults, and has everybody online for two days, with two logins.
func (s *scenario) heal() {
	s.note("the faults end")
	s.oracle.faults, s.relay.hostile = false, false
	for range 2 {
		for _, c := range s.allDevices() {
			c.refuses, c.blocks = false, nil
			s.connect(c)
		}
		s.settle()
		for _, c := range s.allDevices() { // one device may have moved the group from an outdated roster
			if c.key == s.owner().key && c.stored.IsHosted() && c.stored.Roster.Relay != s.relay.key {
				s.call(c, Move)
				s.settle()
			}
		}
		for _, pause := range []int64{minute, day} {
			s.settle()
			s.now += pause
		}
		s.settle()
		if state := s.owner().stored; state.IsHosted() && (!state.HasKey() || state.LacksLogKeys) { // nobody has supplied them
			s.acceptsLoss = true
			s.call(s.owner(), Move)
			s.call(s.owner(), Share)
			s.acceptsLoss = false
			s.settle()
		}
	}
	for _, c := range s.allDevices() {
		if c.key == s.owner().key && c.stored == nil { // nobody tells it that another device has moved the group
			s.connect(c)
			s.settle()
		}
	}
}

// checkSessions checks, when all are at rest, that each online session knows of the relay's roster.
func (s *scenario) checkSessions() {
	r := s.relay.current
	if r == nil || r.Relay != s.relay.key || s.oracle.wasHostile {
		return
	}
	for _, c := range s.sessions() {
		m := c.machine
		switch {
		case c.env.Status != Online || !c.stored.IsJoined() || !c.stored.IsHosted() || m.Holding():
		case r.Has(c.key) && order(c.stored.Roster, r) < 0:
			fail(4, "%v is online with %v, and the relay has %v", c.key, c.stored.Roster, r)
		case !r.Has(c.key) && s.oracle.toldOfRemoval[c] == c.env.Login && m.Err() != ErrRemoved:
			fail(4, "%v has not learned of its own removal", c.key)
		}
	}
}

// checkOutcome checks the rules that hold once the faults have ended.
func (s *scenario) checkOutcome() {
	o, state := &s.oracle, s.owner().stored
	for _, c := range s.allDevices() {
		if len(c.calls) > 0 && (!c.stored.IsHosted() || c.stored.Roster.Relay == s.relay.key) {
			fail(6, "a call of %v never ends", c.key)
		}
	}
	if !state.IsJoined() {
		if r := s.relay.current; r != nil && r.Relay == s.relay.key {
			fail(5, "the owner has not got its group back")
		}
		return
	}
	final := o.rosters[state.Roster.ID]
	if final.IsHosted() && idOf(s.relay.current) != final.ID {
		fail(4, "the relay has %v, and the owner %v", s.relay.current, final.Roster)
	}
	s.checkMembers(final)
	for _, c := range s.allDevices() {
		for _, x := range o.knows[c] {
			if final.Has(c.key) && final.Has(x.key) && o.stands(x) && s.isReachable(c, final) {
				fail(1, "%v is back, although %v knows of its removal", x.key, c.key)
			}
		}
	}
	for _, add := range s.calls {
		if add.op == Add && add.result != nil && len(add.keys) == 1 && !final.Has(add.keys[0]) && !s.mayBeLost(add, final) {
			fail(6, "%v was added, and is missing", add.keys[0])
		}
	}
	for _, removal := range s.calls {
		if removal.op == Remove && removal.result != nil && final.Has(removal.keys[0]) && !s.mayBeUndone(removal) {
			fail(6, "%v was removed by the owner, and is back", removal.keys[0])
		}
	}
	s.checkRecovery(final)
}

// isReachable reports whether a listed client has had a chance to learn the final roster.
func (s *scenario) isReachable(c *client, final *signedRoster) bool {
	o := &s.oracle
	if !final.IsHosted() { // it depends on letters, and on the owner's storage
		return !o.lostStorage && (!o.lostLetters || !c.stored.IsJoined() && s.wasNeverJoined(c))
	}
	return true
}

func (s *scenario) wasNeverJoined(c *client) bool { return c.stored == nil }

// checkMembers checks that all who are listed have the group, with its history.
func (s *scenario) checkMembers(final *signedRoster) {
	o := &s.oracle
	if final.IsHosted() && !slices.ContainsFunc(s.clients, func(c *client) bool {
		return final.Has(c.key) && c.stored.IsJoined() && idOf(c.stored.Roster) == final.ID && c.stored.HasKey()
	}) {
		return // all who had the key have lost it
	}
	key := s.owner().stored.Latest()
	for _, c := range s.allDevices() {
		switch state := c.stored; {
		case !final.Has(c.key):
			if s.find(c.key).stored.HasEnded() && state.IsJoined() && state.IsHosted() && s.hasRecorded(c.key) {
				fail(4, "a device of %v has not followed another out of the group", c.key)
			}
		case state == nil && s.hasLeft(c.key): // and has lost its signal with its storage
		case !s.isReachable(c, final):
		case o.wasHostile && !final.IsHosted() && state.IsHosted() && state.Err() == nil && state.Latest() == key:
			// It was shown a roster that the relay had refused, and keeps that until the owner's next change.
		case state.Err() != nil || state.Latest() != key || idOf(state.Roster) != final.ID:
			fail(4, "%v is listed on %v, but has %v: %v", c.key, final.Roster, state, state.Err())
		case final.IsHosted():
			for r := final; r != nil && r.IsHosted() && !o.rekeyedBlind; r = r.parent {
				if !slices.Contains(state.LogKeys, logKeyOf(s.blocks[r.ID].key)[0]) {
					fail(5, "%v cannot read the history of epoch %v", c.key, r.Epoch)
				}
			}
		}
	}
}

func (s *scenario) hasRecorded(k crypto.PublicKey) bool {
	recorded, ok := s.records[k]
	return ok && recorded.Since <= s.find(k).stored.Ended && !s.oracle.lostStorage
}

// checkRecovery checks that an identity is enough to get the group back, with nobody else online.
func (s *scenario) checkRecovery(final *signedRoster) {
	c := pick(s.world, s.clients)
	if !final.IsHosted() || !final.Has(c.key) || c.stored.Err() != nil || s.owner().stored.Err() != nil || s.records == nil {
		return
	}
	c.lasting = true
	s.reseal(s.owner())
	s.settle()
	if !s.relay.current.Has(c.key) { // the new frames have let an admin repeat a removal
		return
	}
	for _, other := range s.sessions() {
		s.disconnect(other)
	}
	had := s.blocks[s.relay.current.ID].logKeys
	s.loseStorage(c)
	c.refuses = true
	s.connect(c)
	s.settle()
	if c.stored.Err() != nil || len(without(had, c.stored.LogKeys)) > 0 {
		fail(5, "%v has not got the group back by itself: %v", c.key, c.stored)
	}
}

// mayBeLost reports whether a successful addition has a reason to have had no lasting effect.
func (s *scenario) mayBeLost(add *madeCall, final *signedRoster) bool {
	o, k := &s.oracle, add.keys[0]
	if o.wasHostile || o.lostStorage || slices.Contains(s.liedTo, k) || !final.IsAdmin(add.by.key) || add.by.stored.HasEnded() {
		return true
	}
	for _, c := range s.calls {
		isEarlier := c.end != 0 && c.end < add.start
		switch {
		case c.op == Remove && slices.Contains(c.keys, k) && (!isEarlier || o.lostRosters):
			return true
		case c.op == Remove && slices.Contains(c.keys, k) && c.result != nil && !c.result.IsHosted() && !add.result.descendsFrom(c.result):
			return true // the owner did not know that the relay had accepted its first roster, and a removal outweighs a fork
		case c.op == Leave && c.by.key == k && isEarlier && add.knowsLeaving && !o.lostRosters:
		case c.op == Leave && c.by.key == k && add.wasNeedless: // its departure had not reached the relay
			return true
		case c.op == Leave && c.by.key == k && !isEarlier && !add.isCalm: // its signal was still on the way
			return true
		case c.op == Leave && c.by.key == k && (!isEarlier && c.wasInvited || c.start > add.start || !c.isCalm || o.lostLetters || !add.isCalm && len(add.result.Admins.Keys) > 0):
			return true
		case (c.op == SetAdmins && !slices.Contains(c.keys, add.by.key) || c.op == Remove && slices.Contains(c.keys, add.by.key) || c.op == Leave && c.by.key == add.by.key) && add.by.key != s.owner().key:
			return true
		}
	}
	// A fork that may be ahead of the addition in serial and epoch cannot be told from one that has removed the key.
	added := add.result
	for added.parent != nil && added.parent.Has(k) {
		added = added.parent
	}
	member, _ := added.Member(k)
	for _, r := range o.rosters {
		if !r.descendsFrom(added) && !r.Has(k) && (r.Serial > added.Serial || !added.IsHosted() && r.bySecondary || slices.Contains(o.missedArrival, k)) && r.Epoch > member.Since && r.IsHosted() && (r.device != add.by || r.bySecondary) {
			return true
		}
	}
	return false
}

// mayBeUndone reports whether a successful removal has a reason to have had no lasting effect.
func (s *scenario) mayBeUndone(removal *madeCall) bool {
	o := &s.oracle
	if removal.by.key != s.owner().key || o.wasHostile || o.lostStorage {
		return true
	}
	return slices.ContainsFunc(s.calls, func(c *madeCall) bool {
		return c.op == Add && slices.Contains(c.keys, removal.keys[0]) && (c.end == 0 || c.end > removal.start)
	})
}

func describeAll(values []any) []any {
	described := make([]any, len(values))
	for i, v := range values {
		described[i] = strings.ReplaceAll(string(encode(v, true)), `"`, "")
	}
	return described
}
