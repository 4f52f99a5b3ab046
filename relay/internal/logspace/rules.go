package logspace

import (
	"errors"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// The reasons why a log cannot grow.
var (
	ErrFull       = errors.New("the room for logs is full")
	ErrSourceFull = errors.New("the source has used up its share of the room for logs")
)

// A Priority says which limits apply to a write.
type Priority int

const (
	Normal   Priority = iota
	Deletion          // the notice of a deletion, which may exceed the limits a little
	Removal           // a roster that removes members; it may exceed them more, so that deletions cannot block it
	Exempt            // no limit applies, but the source is charged
)

// largestEntry exceeds the cost of any entry.
const largestEntry = 5 << 20

// rules derives all limits from two. Its methods decide without I/O.
type rules struct {
	total int64 // the room for all logs, in bytes
	parts int   // in all records, which memory holds
}

func (r rules) sourceParts() int { return r.parts / 16 }

// share is what one source may hold, and reserve what it may hold in addition in logs that are no larger than floor.
func (r rules) share() int64   { return r.total / 16 }
func (r rules) reserve() int64 { return r.share() / 4 }
func (r rules) floor() int64   { return min(r.share()/64, 1<<20) }

// ordinary is the part of the room that logs above the floor may fill.
func (r rules) ordinary() int64 { return r.total - r.total/8 }

// step returns how much room a log of a size gets in advance.
func (r rules) step(size int64) int64 { return min(max(size/8, r.share()>>14), r.floor()) }

// A demand describes a write, and the state of the room before it. All sizes include the store's overhead.
type demand struct {
	kind     logs.Kind
	priority Priority
	source   Source
	cost     int64 // of the write
	size     int64 // of the log
	record   Record

	all, own holding // of all logs, and of the source
	frozen   bool    // the store is too full for a Normal write to take more of it
}

func (d demand) limited() bool { return d.source != Source{} }

// A grant is the answer to a demand.
type grant struct {
	record Record // the log's from now on
	growth int64  // of its room
	credit int64  // may be appended after this write without another demand

	short error // the limit that keeps the write from fitting, or nil
}

func (r rules) decide(d demand) (g grant) {
	// A log can be larger than its room: after a race for the last credit, or if it was stored without a room.
	recorded := d.record.Room()
	room, need, payer := max(recorded, d.size), d.size+d.cost, Source{}
	if recorded > 0 {
		payer, d.own.bytes = d.source, d.own.bytes+room-recorded
	}
	ordinary, limit, short := r.reach(d, room)
	step := r.step(need)
	switch {
	case (d.kind == logs.KindFeed || d.kind == logs.KindDocument) && ordinary > max(room, need+step):
		// There is credit only while the source can be charged for exceeding it.
		if room < need+step/2 {
			g.growth = need + step - room
		}
		g.credit = min(room+g.growth-need, step)
	case need <= limit:
		g.growth = max(0, need-room)
	default:
		return grant{record: d.record, short: short}
	}
	if d.limited() || recorded > 0 {
		g.record = d.record.plus(payer, room-recorded).plus(d.source, g.growth)
	}
	return g
}

// reach returns how far a room can grow without the reserves, how far for this demand, and what stops it.
func (r rules) reach(d demand, room int64) (ordinary, limit int64, short error) {
	isNewPart := d.limited() && d.record.index(d.source) < 0
	within := func(total, share int64) (int64, error) {
		free, own := max(0, total-d.all.bytes), max(0, share-d.own.bytes)
		if d.priority == Normal && (d.frozen || isNewPart && d.all.parts >= r.parts) {
			free = 0
		}
		if d.priority == Normal && isNewPart && d.own.parts >= r.sourceParts() {
			own = 0
		}
		if d.limited() && own < free {
			return room + own, ErrSourceFull
		}
		return room + free, ErrFull
	}
	ordinary, short = within(r.ordinary(), r.share())
	switch d.priority {
	case Normal:
		limit, _ = within(r.total, r.share()+r.reserve())
		limit = max(ordinary, min(limit, r.floor()))
	case Deletion:
		limit, short = within(r.total+r.reserve()/2, r.share()+r.reserve()+r.reserve()/2)
	case Removal:
		limit, short = within(r.total+r.reserve(), r.share()+2*r.reserve())
	case Exempt:
		limit = max(room, d.size+d.cost)
	}
	return ordinary, limit, short
}

// retained returns how much of its room a log keeps when it may have shrunk to a size.
func (r rules) retained(room, size int64) int64 {
	spare := r.step(room)
	if room-size <= spare+spare/2 { // not worth a write
		return room
	}
	return size + spare
}
