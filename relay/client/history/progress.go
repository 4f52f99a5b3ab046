package history

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

const (
	maxRuns   = 1024 // maxRuns limits the recent and the older runs together.
	maxRecent = 512
	spareRuns = 8 // recent runs beyond one for each author

	// Processes that post at once reach the relay in another order than that of their times, and an entry that is older
	// than a forgotten run looks like a repeat. So a feed has more spare runs while they are young.
	burstRuns = 64
	burstTime = 10 * 1000 // ms

	// A feed's cursor has older runs only if it was saved in version 1. It drops so many for each new run.
	olderRunsDropped = 4
	olderRunsKept    = 16

	maxTime     = 1<<(8*timeSize) - 1
	clockMargin = 5 * 60 * 1000 // clockMargin is how far the clocks of a writer and of a snapshot's maker may differ, in ms.
)

// A runName includes the author, so that nobody can use up the numbers of another's run.
type runName [16]byte

func nameRun(author crypto.PublicKey, run [8]byte) runName {
	sum := sha256.Sum256(slices.Concat([]byte(label.Run), author[:], run[:]))
	return runName(sum[:])
}

// An authorTag is the beginning of a key.
type authorTag [8]byte

// A counter is a number within a run.
type counter struct {
	run    runName
	number uint32
}

// A position is the last entry that was read of a run. Times are in ms, by the author's clock.
type position struct {
	counter
	author authorTag
	time   uint64

	// horizon is zero unless runs of the author were forgotten. It is then just after their youngest entry. Only
	// that of the author's latest position counts.
	horizon uint64
}

// A stamp is what places an entry in its author's sequence.
type stamp struct {
	position
	previous position // the entry that the author wrote before; its number is zero if it is not named
	fresh    bool     // the entry has not been sent before
}

// needs returns the entry that must precede one whose run is unknown to its reader.
func (s stamp) needs() counter {
	if s.number > 1 {
		return counter{s.run, s.number - 1}
	}
	return s.previous.counter
}

// progress is what a reader remembers of the writers' sequences (spec logs.md, "Gaps"). It is immutable.
type progress struct {
	recent  []position // the latest first
	older   []counter  // likewise; runs whose authors are not remembered
	claimed uint64     // the time of the snapshot from which older was taken, or zero
	partial bool       // the log has had entries before those that are remembered
}

// A verdict says how an entry continues what has been read.
type verdict uint8

const (
	inOrder    verdict = iota
	unverified         // what precedes it would be in a part of the log that is not remembered
	afterGap
	repeated
	suspect // it is new, or it is repeated by a relay; readers get it, and report a gap
)

// last returns the last number that was read of a run, or zero.
func (p progress) last(run runName) (number uint32, isRecent bool) {
	for i := range p.recent {
		if p.recent[i].run == run {
			return p.recent[i].number, true
		}
	}
	for _, c := range p.older {
		if c.run == run {
			return c.number, false
		}
	}
	return 0, false
}

// span returns an author's latest and oldest positions, whose numbers are zero if there are none.
func (p progress) span(author authorTag) (latest, oldest position) {
	for i := range p.recent {
		if p.recent[i].author == author {
			if oldest = p.recent[i]; latest.number == 0 {
				latest = oldest
			}
		}
	}
	return latest, oldest
}

func (p progress) judge(s stamp) verdict {
	last, isRecent := p.last(s.run)
	switch {
	case s.number <= last:
		// A snapshot may overstate a number. Only an entry that was resent can be both in it and after it.
		if !isRecent && p.claimed != 0 && (s.fresh || last-s.number >= windowEntries || s.time > p.claimed+clockMargin) {
			return suspect
		}
		return repeated
	case last != 0 && s.number > last+1:
		return afterGap
	case last != 0:
		return inOrder
	}

	previous, _ := p.last(s.previous.run)
	latest, oldest := p.span(s.author)
	incomplete := p.partial || latest.horizon != 0
	switch {
	case s.previous.number != 0 && previous != 0 && previous < s.previous.number:
		return afterGap
	case s.number == 1 && previous != 0 && previous == s.previous.number: // had it been read, that run would have been forgotten first
		return inOrder
	case s.time < min(latest.horizon, latest.time): // Without min, a writer whose clock was set back would seem to repeat itself.
		return suspect
	case s.number == 1 && (s.previous.number == 0 || previous != 0):
		return inOrder
	case !incomplete, latest.number != 0 && previous == 0 && s.previous.time > cmp.Or(latest.horizon, oldest.time):
		return afterGap
	}
	return unverified
}

// after returns the progress with the given latest position. To stay small, that of a feed forgets runs of the
// author who has the most. That of a document keeps them, because its snapshots must list them.
func (p progress) after(next position, isFeed bool) progress {
	latest, _ := p.span(next.author)
	next.horizon = latest.horizon
	recent := append(make([]position, 0, len(p.recent)+1), next)
	for _, earlier := range p.recent {
		if earlier.run != next.run {
			recent = append(recent, earlier)
		}
	}
	isNew := len(recent) > len(p.recent)
	if p.recent = recent; !isNew {
		return p
	}

	p.older = slices.DeleteFunc(slices.Clone(p.older), func(c counter) bool { return c.run == next.run })
	for {
		i := surplus(p.recent, isFeed)
		if i < 0 {
			break
		}
		gone := p.recent[i]
		p.recent = slices.Delete(p.recent, i, i+1)
		switch j := slices.IndexFunc(p.recent, func(q position) bool { return q.author == gone.author }); {
		case !isFeed:
			p.older = slices.Insert(p.older, 0, gone.counter)
		case j < 0:
			p.partial = true
		default:
			p.recent[j].horizon = max(p.recent[j].horizon, min(gone.time+1, maxTime))
		}
	}
	keep := maxRuns - len(p.recent)
	if isFeed {
		keep = min(keep, max(olderRunsKept, len(p.older)-olderRunsDropped))
	}
	if len(p.older) > keep {
		p.older, p.partial = p.older[:keep], true
	}
	return p
}

// surplus returns the index of the position that has to go, or -1.
func surplus(recent []position, isFeed bool) int {
	runs, most := make(map[authorTag]int, len(recent)), 0
	index := -1
	for i, p := range recent {
		if runs[p.author]++; runs[p.author] >= most {
			most, index = runs[p.author], i
		}
	}
	spare := spareRuns
	if isFeed && recent[index].time+burstTime > recent[0].time {
		spare = burstRuns
	}
	if len(recent) <= min(len(runs)+spare, maxRecent) {
		return -1
	}
	return index
}

// counters returns all runs, the latest first.
func (p progress) counters() []counter {
	all := make([]counter, 0, len(p.recent)+len(p.older))
	for _, q := range p.recent {
		all = append(all, q.counter)
	}
	return append(all, p.older...)
}

// includes reports whether all that was read up to other is in a snapshot with the progress p.
func (p progress) includes(other progress) bool {
	for i, c := range other.counters() {
		last, _ := p.last(c.run)
		if forgotten := last == 0 && i > 0 && p.partial; last < c.number && !forgotten {
			return false
		}
	}
	return true
}
