package pool

import (
	"container/heap"
	"container/list"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/indexheap"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A jobKey identifies a job. An entry and its repeats have the same jobKey.
type jobKey struct {
	from msg.Address
	id   msg.ID
	seq  uint64 // used only if id is zero
}

// A job is an entry of the inbox.
type job struct {
	key    jobKey
	seq    uint64
	size   int
	stored int64 // in ms since 1970
	count  count
	saved  count        // the count that the State has
	entry  *inbox.Entry // may be nil until the job is taken; kept because a leased entry cannot be read again

	// These are guarded by the dispatcher's lock.
	taken    bool
	doubtful bool          // the current pass over the inbox has not found the job yet
	seen     *job          // an entry with the same key that the indexer found while the job was taken
	handed   time.Time     // when its worker got it
	element  *list.Element // element is the job's list element while the job is due.
	place    int           // place is the position in index.later while the job is postponed.
}

func newJob(e *inbox.Entry) *job {
	j := &job{key: jobKey{from: e.From, id: e.ID}, seq: e.Seq, size: len(e.Data), stored: e.Stored.UnixMilli()}
	if e.ID == (msg.ID{}) {
		j.key.seq = e.Seq
	}
	if j.size <= maxKeptSize {
		j.entry = e
	}
	return j
}

// load sets the job's count from a value of the State, which may be nil.
func (j *job) load(value []byte) {
	j.saved = decodeCount(value, j.stored)
	j.count = j.saved
}

// A lane holds the due jobs of one sender.
type lane struct {
	jobs list.List
	turn *list.Element
}

// An index decides which job is next. It does no I/O, and is not safe for concurrent use.
type index struct {
	bySeq map[uint64]*job
	byKey map[jobKey]*job

	// A job that is not taken is in one of these.
	lanes map[msg.Address]*lane
	turns list.List // turns lists the lanes. The first one is served next.
	alone list.List // the due jobs that must run alone
	later indexheap.Heap[*job]

	due int // jobs in the lanes
}

func newIndex() *index {
	return &index{bySeq: make(map[uint64]*job), byKey: make(map[jobKey]*job), lanes: make(map[msg.Address]*lane)}
}

// see adds a job that was found in the inbox. If the index already has the entry and trustCount is set, the count of
// found replaces the count in the index.
func (x *index) see(found *job, trustCount bool, now time.Time) {
	known := x.byKey[found.key]
	switch {
	case known == nil:
		x.add(found, now)
	case known.taken:
		known.seen = found
	case known.seq != found.seq, trustCount && known.count != found.count:
		x.remove(known)
		x.add(found, now)
	default:
		known.doubtful = false
	}
}

func (x *index) add(j *job, now time.Time) {
	x.bySeq[j.seq] = j
	x.byKey[j.key] = j
	if j.count.isDue(now) {
		x.enqueue(j)
	} else {
		heap.Push(&x.later, j)
	}
}

func (x *index) enqueue(j *job) {
	if j.count.runsAlone() {
		j.element = x.alone.PushBack(j)
		return
	}
	l := x.lanes[j.key.from]
	if l == nil {
		l = new(lane)
		l.turn = x.turns.PushBack(l)
		x.lanes[j.key.from] = l
	}
	j.element = l.jobs.PushBack(j)
	x.due++
}

// dequeue removes a job that is not taken from the lane, list or heap in which it waits.
func (x *index) dequeue(j *job) {
	element := j.element
	j.element = nil
	switch {
	case element == nil:
		heap.Remove(&x.later, j.place)
	case j.count.runsAlone():
		x.alone.Remove(element)
	default:
		l := x.lanes[j.key.from]
		l.jobs.Remove(element)
		x.due--
		if l.jobs.Len() == 0 {
			x.turns.Remove(l.turn)
			delete(x.lanes, j.key.from)
		}
	}
}

func (x *index) remove(j *job) {
	if !j.taken {
		x.dequeue(j)
	}
	delete(x.bySeq, j.seq)
	delete(x.byKey, j.key)
}

// forget removes the job with a number, unless it is taken.
func (x *index) forget(seq uint64) {
	if j := x.bySeq[seq]; j != nil && !j.taken {
		x.remove(j)
	}
}

// ripen queues the postponed jobs whose time has come. It returns the time at which the next postponed job is due, or zero.
func (x *index) ripen(now time.Time) (next time.Time) {
	for len(x.later) > 0 {
		j := x.later[0]
		if !j.count.isDue(now) {
			return time.UnixMilli(j.count.due)
		}
		x.dequeue(j)
		x.enqueue(j)
	}
	return time.Time{}
}

// hastenBurial picks one dead job that is waiting for room, if there is any, and makes it due now.
func (x *index) hastenBurial() {
	for _, j := range x.later {
		if j.count.dead != 0 {
			x.dequeue(j)
			x.enqueue(j)
			return
		}
	}
}

// next returns the due job whose sender's turn it is, or nil.
func (x *index) next() *job {
	if x.due == 0 {
		return nil
	}
	return x.turns.Front().Value.(*lane).jobs.Front().Value.(*job)
}

// nextAlone returns a due job that must run alone, or nil.
func (x *index) nextAlone() *job {
	if x.alone.Len() == 0 {
		return nil
	}
	return x.alone.Front().Value.(*job)
}

// take marks a due job as taken, and ends its sender's turn.
func (x *index) take(j *job) {
	x.dequeue(j)
	j.taken = true
	j.doubtful = false
	if l := x.lanes[j.key.from]; l != nil {
		x.turns.MoveToBack(l.turn)
	}
}

// end removes a taken job from the index, or queues it again if again is set. If the indexer has found an entry with
// the job's key in the meantime, that entry is queued in any case.
func (x *index) end(j *job, again bool, now time.Time) {
	x.remove(j)
	seen := j.seen
	j.taken = false
	j.entry = nil
	j.seen = nil
	switch {
	case seen != nil && (seen.seq != j.seq || !again):
		x.add(seen, now)
	case again:
		x.add(j, now)
	}
}

// beginPass is called before the whole inbox is read, and endPass afterwards. endPass forgets the waiting jobs that
// the pass has not found.
func (x *index) beginPass() {
	for _, j := range x.bySeq {
		j.doubtful = !j.taken
	}
}

func (x *index) endPass() {
	for _, j := range x.bySeq {
		if j.doubtful {
			x.remove(j)
		}
	}
}

// Before and SetIndex implement indexheap.Item. The job that is due first is at the top.
func (j *job) Before(other *job) bool { return j.count.due < other.count.due }
func (j *job) SetIndex(i int)         { j.place = i }
