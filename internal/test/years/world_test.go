//go:build long || medium

package years

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// patience is how long a person waits for a call.
const patience = 30 * time.Second

// A world is two relays and their users, in a synctest bubble. Only the test's goroutine changes it.
type world struct {
	t          *testing.T
	random     *rand.Rand
	began      time.Time
	uptime     time.Duration // what is left of it; see pause
	lifetimes  lifetimes
	hasReaders bool // its groups are read-only

	home, abroad *host // letters and records are at home; the group moves between both
	people       []*person
	pool         *pool
	group        *group
	groupCount   int
	strangers    int
	messages     []*message // a message's text is its index

	mu       sync.Mutex
	steps    []string
	warnings []warning
}

func newWorld(t *testing.T, l life) *world {
	time.Sleep(27 * year) // a bubble begins in 2000
	w := &world{
		t: t, random: rand.New(rand.NewPCG(l.seed, 0)), began: time.Now(),
		uptime: time.Duration(l.uptime) * day, lifetimes: defaultLifetimes, hasReaders: l.hasReaders,
	}
	isPrivate := l.seed%2 == 0
	if l.seed%4 == 3 { // so that things expire, and the stores must empty again
		w.lifetimes = briefLifetimes
	}
	w.home = newHost(w, "home", isPrivate)
	w.abroad = newHost(w, "abroad", false)
	w.pool = &pool{world: w, host: newHost(w, "pool", false)}
	for i := range headcount {
		w.people = append(w.people, newPerson(w, i))
	}
	t.Cleanup(func() {
		w.stopAll()
		if t.Failed() || testing.Verbose() {
			t.Logf("steps:\n%s", strings.Join(w.steps, "\n"))
		}
	})
	return w
}

// A step does nothing if nobody is in a position to take it.
var steps = []struct {
	weight int
	take   func(*world)
}{
	{20, (*world).passTime},
	{3, (*world).goAway},
	{6, (*world).goOffline},
	{8, (*world).lookAtLetters},
	{10, (*world).writeLetter},
	{3, (*world).changeSetting},
	{2, (*world).linkDevice},
	{2, (*world).loseDevice},
	{10, (*world).lookAtChat},
	{12, (*world).post},
	{1, (*world).postDuringOutage},
	{5, (*world).runJob},
	{6, (*world).joinByLink},
	{3, (*world).addMember},
	{3, (*world).removeMember},
	{1, (*world).leaveGroup},
	{1, (*world).handleTicket},
	{2, (*world).changeAdmin},
	{4, (*world).pry},
	{1, (*world).moveGroup},
	{2, (*world).restartRelay},
	{4, (*world).backUpRelay},
	{1, (*world).restoreRelay},
}

func (w *world) takeStep() {
	var choices []func(*world)
	for _, step := range steps {
		for range step.weight {
			choices = append(choices, step.take)
		}
	}
	pick(w, choices...)(w)
	settle()
	w.checkWarnings()
	if w.isGroupLost() || slices.ContainsFunc(w.devices(), w.group.mayBeForkedBy) {
		w.foundGroup()
	}
}

// pick returns one of the choices, or the zero value if there is none.
func pick[T any](w *world, choices ...T) (choice T) {
	if len(choices) > 0 {
		choice = choices[w.random.IntN(len(choices))]
	}
	return choice
}

func (w *world) oneIn(n int) bool { return w.random.IntN(n) == 0 }

// settle gives the background work of relays and clients time to finish.
func settle() { time.Sleep(2 * time.Second) }

// passTime prefers the times just before and after a lifetime ends.
func (w *world) passTime() {
	days := pick(w, 0, 1, 1, 2, 6, 8, 10, 16, 31, 43, 50)
	if w.oneIn(6) {
		days = pick(w, 88, 89, 91, 100, 115, 115, 200, 364, 371, 730)
	}
	w.pause(time.Duration(days)*day + time.Duration(w.random.IntN(15))*time.Minute)
}

// pause lets time pass. A relay that has had a client measures its load every second, which is too slow to simulate for years.
// So everything is switched off meanwhile, except in some pauses, which use up the life's uptime.
func (w *world) pause(d time.Duration) {
	w.collectLetters()
	switch {
	case d < day:
		w.note("%v pass", d)
	case d <= w.uptime && d >= w.uptime/4:
		w.note("%.2f days pass, and everything keeps running", float64(d)/float64(day))
		w.uptime -= d
	default:
		w.note("%.2f days pass", float64(d)/float64(day))
		w.stopAll()
		d -= w.pool.mayWork()
	}
	time.Sleep(d)
}

func (w *world) stopAll() {
	for _, d := range w.devices() {
		d.disconnect()
	}
	w.home.stop()
	w.abroad.stop()
}

// note adds a line to the steps that a failure prints. Any goroutine may call it.
func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	days := float64(time.Since(w.began)) / float64(day)
	w.steps = append(w.steps, fmt.Sprintf("day %.3f: %s", days, fmt.Sprintf(format, args...)))
}

// check reports a broken promise, unless ok is true. Any goroutine may call it.
func (w *world) check(ok bool, format string, args ...any) {
	w.t.Helper()
	if !ok {
		w.note("BROKEN: "+format, args...)
		w.t.Errorf(format, args...)
	}
}

// must ends the simulation if a call has failed.
func (w *world) must(what string, err error) {
	w.t.Helper()
	if err != nil {
		w.check(false, "cannot %s: %v", what, err)
		w.t.FailNow()
	}
}

// ctx returns the context for one call.
func (w *world) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	w.t.Cleanup(cancel)
	return ctx
}

func (w *world) newMessage(from *person, at *host) *message {
	m := &message{text: fmt.Sprint(len(w.messages)), from: from, at: at, sent: time.Now()}
	w.messages = append(w.messages, m)
	return m
}

// arrived returns the message that somebody has read.
func (w *world) arrived(text string) *message {
	var index int
	_, err := fmt.Sscan(text, &index)
	w.must("recognize a message", err)
	m := w.messages[index]
	w.check(m.outcome != failed, "message %s has arrived, although its call has failed", text)
	return m
}

// warningLogger returns a logger that passes each warning or error to warn.
func warningLogger(warn func(line string)) *slog.Logger {
	return slog.New(slog.NewTextHandler(lineWriter(warn), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

type lineWriter func(string)

func (write lineWriter) Write(line []byte) (int, error) {
	write(strings.TrimSpace(string(line)))
	return len(line), nil
}
