//go:build long || medium

package letters

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
)

// A history records what happens, without judging it. It is safe for concurrent use.
type history struct {
	*sim.Journal
	test  *testing.T
	ended atomic.Bool

	mu       sync.Mutex
	events   int
	jobs     map[string]*job
	reports  map[[16]byte][]report
	sealings map[[16]byte]int
	periods  []*period

	transmissions map[[16]byte][]*transmission
	ciphertexts   map[string]string // by encapsulation and nonce
}

// A moment is when something has happened. Its number orders the events of one instant.
type moment struct {
	number int // zero if it has not happened
	time   time.Time
}

func (m moment) before(other moment) bool { return m.number < other.number }

// A job is a letter, which has several calls if it has a key.
type job struct {
	options
	name     string
	stream   *stream
	deadline time.Time
	steps    []step

	id        [16]byte // zero until a call or a handler has seen it
	calls     []*call
	handlings []*handling
	listings  []*listing
}

// A call is that of Send, or one letter's part in that of SendBatch.
type call struct {
	job          *job
	run          *run
	content      string
	began, ended moment
	status       client.Status
	err          error
}

var errRestOfBatch = errors.New("the batch has failed at this letter or an earlier one")

// A report is a call of Trace.Settled or Trace.Revoked.
type report struct {
	run    *run
	hook   string
	at     moment
	status client.Status
	err    error
}

// A handling is a call of a handler.
type handling struct {
	step
	job          *job
	run          *run
	host         *host // to which the run was connected
	attempt      int
	began, ended moment
}

// A period is the time of a fault.
type period struct {
	kind         periodKind
	who          string
	began, ended moment
}

type periodKind int

const (
	storeFails      periodKind = iota
	storeMisreports            // a write that fails takes effect
	storeLost
	relayDown
	linkCut
	linkStalls
	longSilence
	crashes
	stops
	disconnected
	roleChanges
)

func (h *history) init(t *testing.T) {
	h.test = t
	h.Journal = sim.NewJournal(t, *trace)
	h.jobs = make(map[string]*job)
	h.reports = make(map[[16]byte][]report)
	h.transmissions = make(map[[16]byte][]*transmission)
	h.ciphertexts = make(map[string]string)
	h.sealings = make(map[[16]byte]int)
}

// now requires mu.
func (h *history) now() moment {
	h.events++
	return moment{h.events, time.Now()}
}

// during records a period, which lasts until end is called.
func (h *history) during(kind periodKind, who string) (end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := &period{kind: kind, who: who, began: h.now()}
	h.periods = append(h.periods, p)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		p.ended = h.now()
	}
}

func (h *history) newJob(s *stream, o options, steps []step) *job {
	h.mu.Lock()
	defer h.mu.Unlock()
	j := &job{options: o, name: fmt.Sprint(s.name, "-", len(s.jobs)), stream: s, steps: steps}
	if o.lifetime > 0 {
		j.deadline = time.Now().Add(o.lifetime).Truncate(time.Millisecond)
	}
	s.jobs = append(s.jobs, j)
	h.jobs[j.name] = j
	return j
}

func (h *history) finish(s *stream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.finished = true
}

func (h *history) beginCall(r *run, j *job, letter client.Outgoing) *call {
	h.Trace("%s is sent: %+v", j.name, j.options)
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &call{job: j, run: r, content: string(letter.Content.Data), began: h.now()}
	j.calls = append(j.calls, c)
	return c
}

func (h *history) endCall(c *call, receipt client.Receipt, err error) {
	h.Trace("%s (%x) returns %v, %v", c.job.name, receipt.ID[:4], receipt.Status, err)
	h.mu.Lock()
	defer h.mu.Unlock()
	c.ended = h.now()
	if c.run.ending == crash {
		c.err = sim.ErrCrashed
		return
	}
	c.status = receipt.Status
	c.err = err
	if err == nil {
		c.job.id = receipt.ID
	}
}

func (h *history) report(r *run, hook string, receipt client.Receipt, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.ending != crash {
		h.Trace("%s: %s of %x: %v, %v", r.program.name, hook, receipt.ID[:4], receipt.Status, err)
		h.reports[receipt.ID] = append(h.reports[receipt.ID], report{r, hook, h.now(), receipt.Status, err})
	}
}

func (h *history) sealed(id [16]byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sealings[id]++
}

// beginHandling returns nil if the run has crashed.
func (h *history) beginHandling(r *run, l *client.Letter) *handling {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.ending == crash {
		return nil
	}
	j := h.identify(r, l)
	if j == nil {
		return nil
	}
	started := &handling{step: j.steps[min(len(j.handlings), len(j.steps)-1)], job: j, run: r, attempt: l.Attempt, began: h.now()}
	j.handlings = append(j.handlings, started)
	started.host = r.program.dialed.Load()
	h.Trace("%s handles %s (%x): %+v", r.program.name, j.name, l.ID[:4], started.step)
	return started
}

// identify returns the job of a letter that a run has got, or nil. It requires mu.
func (h *history) identify(r *run, l *client.Letter) *job {
	name, _, _ := strings.Cut(l.Text(), " ")
	j := h.jobs[name]
	if j == nil {
		h.test.Errorf("%s has got the letter %x, which is no job: %q, %v", r.program.name, l.ID[:4], l.Text(), l.Cause)
		return nil
	}
	j.id = l.ID
	isAuthentic := l.From == j.stream.producer.config.Identity.Public() && r.client.Key() == j.stream.worker.key
	if !isAuthentic || !slices.ContainsFunc(j.calls, func(c *call) bool { return c.content == l.Text() }) {
		h.test.Errorf("%s has got %s with another sender, recipient or content than was sent", r.program.name, j.name)
	}
	return j
}

// endHandling returns false if the run has crashed.
func (h *history) endHandling(started *handling) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if started.run.ending == crash {
		return false
	}
	started.ended = h.now()
	return true
}

func (h *history) endRun(r *run, how ending) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r.ending = how
	r.ended = h.now()
}

func (h *history) hasCrashed(r *run) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return r.ending == crash
}

// story tells what has happened to a job. It requires mu.
func (h *history) story(j *job) string {
	type line struct {
		at   moment
		text string
	}
	var lines []line
	for _, c := range j.calls {
		lines = append(lines, line{c.began, "is sent"})
		if c.ended.number > 0 {
			lines = append(lines, line{c.ended, fmt.Sprintf("the call returns %v, %v", c.status, c.err)})
		}
	}
	for _, r := range h.reports[j.id] {
		lines = append(lines, line{r.at, fmt.Sprintf("%s: %v, %v", r.hook, r.status, r.err)})
	}
	for _, t := range h.transmissions[j.id][:min(len(h.transmissions[j.id]), 10)] {
		lines = append(lines, line{t.sent, "is transmitted"})
		if t.answered.number > 0 {
			lines = append(lines, line{t.answered, fmt.Sprint("the relay answers; refused: ", t.refused)})
		}
	}
	for _, handling := range j.handlings {
		lines = append(lines, line{handling.began, fmt.Sprint(handling.run.program.name, " begins attempt ", handling.attempt)})
		if handling.ended.number > 0 {
			lines = append(lines, line{handling.ended, fmt.Sprint("the handler returns ", handling.result)})
		}
	}
	for _, l := range j.listings {
		lines = append(lines, line{l.at, fmt.Sprint("is listed; revived: ", l.revives)})
		if l.ended.number > 0 {
			lines = append(lines, line{l.ended, fmt.Sprint("the operator's call returns ", l.err)})
		}
	}
	slices.SortFunc(lines, func(a, b line) int { return cmp.Compare(a.at.number, b.at.number) })
	var story strings.Builder
	fmt.Fprintf(&story, "%s (%x) %+v", j.name, j.id[:4], j.options)
	for _, l := range lines {
		story.WriteString("\n" + h.Stamp(l.at.time) + l.text)
	}
	return story.String()
}
