package clustered

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Groups extends fanout.Groups across nodes. Publications go to all nodes. For sizes and rosters, a
// group has a set with the summary of each node's members.
type Groups struct {
	*env

	mu      sync.Mutex
	written map[msg.Address][]byte // this node's rows; each is changed only under its set's lock
}

func newGroups(e *env) *Groups {
	gs := &Groups{env: e, written: make(map[msg.Address][]byte)}
	e.bus.Handle(membership.KindGroup, gs.deliver)
	e.sets.OnChange(membership.SetGroup, gs.refreshLater)
	e.bus.OnGone(func() {
		names := e.sets.Locked(membership.SetGroup)
		gs.mu.Lock()
		names = slices.AppendSeq(names, maps.Keys(gs.written))
		gs.mu.Unlock()
		for _, name := range names {
			gs.refreshLater(name)
		}
	})
	return gs
}

func groupSet(name msg.Address) cluster.Set {
	return cluster.Set{Kind: membership.SetGroup, Name: name}
}

// Join is fanout.Groups.Join, but counts the members on all nodes.
func (gs *Groups) Join(s *Session, name msg.Address, watch bool, confirm func(members int)) error {
	local := gs.Groups
	if name.Realm == gs.Uncounted {
		return local.Join(s.Member, name, watch, confirm)
	}
	set := groupSet(owned(local.Resolve(name)))
	unlock, err := gs.sets.Lock(context.Background(), set)
	if err != nil {
		return err
	}
	defer unlock()

	var elsewhere fanout.Summary
	var refusal error
	err = gs.sets.Update(set, func(rows []cluster.Row, _ time.Time) cluster.Change {
		var own fanout.Summary
		elsewhere = gs.sumOthers(rows)
		if own, refusal = local.SummaryAfterJoin(s.Member, set.Name, elsewhere); refusal != nil {
			return cluster.Change{}
		}
		return gs.write(set, own)
	})
	if err = cmp.Or(err, refusal); err != nil {
		return err
	}
	err = local.JoinWith(s.Member, name, elsewhere, watch, confirm)
	if err != nil || local.Resolve(name) != set.Name { // a move has intervened
		gs.refreshLater(set.Name)
		gs.sets.Later(groupSet(owned(local.Resolve(name))), gs.refresh)
	}
	return err
}

// Changed tells the other nodes that members have left these groups, or changed their visibility.
func (gs *Groups) Changed(names ...msg.Address) {
	for _, name := range names {
		if gs.row(name) != nil {
			gs.refresh(owned(name))
		}
	}
}

// moved updates the rows of a group that has a new name.
func (gs *Groups) moved(from, to msg.Address) {
	if from.Realm != gs.Uncounted {
		gs.sets.Later(groupSet(from), gs.refresh)
		gs.sets.Later(groupSet(to), gs.refresh)
	}
}

func (gs *Groups) refreshLater(name msg.Address) {
	if gs.sets.IsLocked(groupSet(name)) || gs.row(name) != nil {
		gs.sets.Later(groupSet(name), gs.refresh)
	}
}

// refresh writes this node's summary of a group if it has changed, and reads those of the others if
// a member watches the roster.
func (gs *Groups) refresh(name msg.Address) {
	set := groupSet(name)
	unlock, err := gs.sets.Lock(context.Background(), set)
	if err != nil {
		return
	}
	defer unlock()

	var rows []cluster.Row
	own, watched := gs.Groups.Summary(name)
	switch {
	case !bytes.Equal(encodeSummary(own), gs.row(name)):
		err = gs.sets.Update(set, func(current []cluster.Row, _ time.Time) cluster.Change {
			rows = current
			return gs.write(set, own)
		})
	case watched:
		rows, err = gs.sets.Rows(set)
	}
	if err == nil && watched {
		gs.Groups.SetElsewhere(name, gs.sumOthers(rows))
	}
}

func (gs *Groups) row(name msg.Address) []byte {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	return gs.written[name]
}

// write returns the change that sets this node's row, and remembers it.
func (gs *Groups) write(set cluster.Set, own fanout.Summary) cluster.Change {
	rows := []cluster.Row{{Node: gs.self, Value: encodeSummary(own)}}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if own.Members == 0 {
		delete(gs.written, set.Name)
		return cluster.Change{Delete: rows, Event: membership.Changed(set)}
	}
	gs.written[set.Name] = rows[0].Value
	return cluster.Change{Put: rows, Event: membership.Changed(set)}
}

// encodeSummary returns the value of a row, or nil if there are no members.
func encodeSummary(s fanout.Summary) []byte {
	if s.Members == 0 {
		return nil
	}
	b := membership.Body{}.Uint(uint64(s.Members)).Uint(uint64(len(s.Visible)))
	for _, a := range s.Visible {
		b = b.Address(a)
	}
	return b
}

func (gs *Groups) sumOthers(rows []cluster.Row) (sum fanout.Summary) {
	for _, row := range rows {
		if row.Node == gs.self {
			continue
		}
		d := membership.NewDecoder(row.Value)
		sum.Members += int(d.Uint())
		for n := d.Uint(); n > 0 && d.OK(); n-- {
			sum.Visible = append(sum.Visible, d.Address())
		}
	}
	return sum
}

// A groupPublication is what only the publisher's node knows about a publication.
type groupPublication struct {
	options fanout.Options
	name    msg.Address // name is the group name under which the publication was delivered.
	reached int
}

// Publish is fanout.Groups.Publish for all nodes. It returns the number of local recipients. If each,
// which stands for o.Each, is not nil, it waits for the delivery and then calls each for them.
func (gs *Groups) Publish(s *Session, m *msg.Message, o fanout.Options, each func(*fanout.Member)) (int, error) {
	if err := gs.bus.WaitForRoom(s.Waiter); err != nil {
		return 0, err
	}
	if gs.repeats.has(m) {
		return 0, nil
	}
	own, members := &groupPublication{options: o, name: m.To}, []*fanout.Member(nil)
	if each != nil {
		own.options.Each = func(member *fanout.Member) { members = append(members, member) }
	}
	r := messageRecord(membership.KindGroup, m)
	r.Body, r.Local = r.Body.Bool(o.Lossless).Bytes(m.Note), own
	gs.bus.Publish(r)
	if each == nil {
		return gs.Groups.Recipients(m, o.Except), nil
	}
	if err := gs.bus.Sync(); err != nil {
		return 0, err
	}
	for _, member := range members {
		each(member)
	}
	m.To = own.name
	return own.reached, nil
}

func (gs *Groups) deliver(in *membership.Incoming) {
	m, lossless := decodeMessage(in), in.Bool()
	if !in.OK() || !gs.repeats.add(m) {
		return
	}
	publisher := &fanout.Publisher{Ledger: gs.Ledger, Flusher: in.Flusher}
	if own, ok := in.Local.(*groupPublication); ok {
		own.reached = gs.Groups.Publish(publisher, m, own.options)
		own.name = m.To
		return
	}
	options, observe := fanout.Options{Lossless: lossless}, gs.Server.Observer(m.To.Realm)
	var reached []*fanout.Member
	if observe != nil {
		options.Each = func(member *fanout.Member) { reached = append(reached, member) }
	}
	gs.Groups.Publish(publisher, m, options)
	if len(reached) > 0 {
		m.Note = in.Bytes()
		observe(m, reached)
	}
}
