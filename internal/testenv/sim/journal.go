package sim

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Journal keeps the lines that a failure prints. It is safe for concurrent use.
type Journal struct {
	t       *testing.T
	began   time.Time
	verbose bool

	mu    sync.Mutex
	notes []string
}

// NewJournal returns a Journal whose times count from now. If verbose is set, it prints every event at once.
func NewJournal(t *testing.T, verbose bool) *Journal {
	return &Journal{t: t, began: time.Now(), verbose: verbose}
}

// Stamp formats a time as the start of a line.
func (j *Journal) Stamp(t time.Time) string { return fmt.Sprintf("%8.3f ", t.Sub(j.began).Seconds()) }

// Note adds a line to what every failure prints.
func (j *Journal) Note(format string, args ...any) {
	j.Trace(format, args...)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.notes = append(j.notes, j.Stamp(time.Now())+fmt.Sprintf(format, args...))
}

// Trace prints a line if the Journal is verbose.
func (j *Journal) Trace(format string, args ...any) {
	if j.verbose {
		fmt.Fprintln(j.t.Output(), j.Stamp(time.Now())+fmt.Sprintf(format, args...))
	}
}

// Notes returns the lines of Note.
func (j *Journal) Notes() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Join(j.notes, "\n")
}

// Logger returns the logger for a relay or a client, which prints only if the Journal is verbose.
func (j *Journal) Logger(who string) *slog.Logger {
	if !j.verbose {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(j.t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})).With("who", who)
}
