package console

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/text/width"

	"github.com/sotto-relay/sotto/internal/terminal"
)

// A statusLine is the last line of the terminal, which is drawn again and again.
type statusLine struct {
	terminal io.Writer // only to ask for its width
	isPlain  bool      // it does not understand escape sequences

	mu     sync.Mutex
	render func(columns int) string // nil if no line is shown
	redraw *time.Timer
}

const (
	eraseLine = "\r\x1b[K"

	// statusFormat turns wrapping off for the line, since terminals disagree about the width of some
	// characters. One that gets narrower may still fold the line. So the cursor returns to its start, and
	// the next line erases what is below.
	statusFormat = eraseLine + "\x1b[?7l%s\x1b[?7h\x1b[J\r"
)

// SetStatus shows printable text as the status line until ClearStatus, if Stderr is a terminal.
func (c *Console) SetStatus(text string) {
	if c.IsTerminal {
		_ = c.showStatus(func(columns int) string { return clip(text, columns) })
	}
}

// showStatus replaces the status line, and calls render again every second. Stderr must be a terminal.
func (c *Console) showStatus(render func(columns int) string) error {
	c.status.mu.Lock()
	defer c.status.mu.Unlock()
	c.status.render = render
	if c.status.redraw == nil {
		c.status.redraw = time.AfterFunc(time.Second, func() {
			c.status.mu.Lock()
			defer c.status.mu.Unlock()
			if c.status.render != nil {
				_ = c.drawStatus() // the next showStatus reports it
			}
		})
	}
	return c.drawStatus()
}

// drawStatus draws the status line. The caller holds the lock.
func (c *Console) drawStatus() error {
	c.status.redraw.Reset(time.Second)
	columns := c.status.columns()
	line := c.status.render(columns)
	if c.status.isPlain {
		return c.overwriteLine(line, columns)
	}
	_, err := fmt.Fprintf(c.Stderr, statusFormat, line)
	return err
}

// columns leaves the last column free, where some terminals wrap early.
func (s *statusLine) columns() int { return terminal.Columns(s.terminal) - 1 }

// overwriteLine replaces the cursor's line without escape sequences.
func (c *Console) overwriteLine(line string, columns int) error {
	padding := strings.Repeat(" ", max(0, columns-displayWidth(line)))
	_, err := fmt.Fprint(c.Stderr, "\r"+line+padding+"\r")
	return err
}

// ClearStatus erases the status line, if there is one.
func (c *Console) ClearStatus() {
	c.status.mu.Lock()
	defer c.status.mu.Unlock()
	if c.status.render == nil {
		return
	}
	c.status.render = nil
	if c.status.isPlain {
		_ = c.overwriteLine("", c.status.columns())
	} else {
		fmt.Fprint(c.Stderr, eraseLine)
	}
}

// A statusClearer writes to a terminal that may show the status line.
type statusClearer struct {
	console *Console
	w       io.Writer
}

func (s statusClearer) Write(b []byte) (int, error) {
	s.console.ClearStatus()
	return s.w.Write(b)
}

// displayWidth returns the columns that printable text takes. It counts a sequence of emoji as its
// parts, because many terminals show it so.
func displayWidth(s string) (columns int) {
	for _, r := range s {
		switch kind := width.LookupRune(r).Kind(); {
		case r == '\ufe0f': // turns the character before it into a wide emoji
			columns++
		case unicode.In(r, unicode.Mn, unicode.Me), r == '\u200d':
		case kind == width.EastAsianWide, kind == width.EastAsianFullwidth, r >= 0x1f000: // including future emoji
			columns += 2
		default:
			columns++
		}
	}
	return columns
}

// clip shortens printable text to a number of columns.
func clip(s string, columns int) string {
	if displayWidth(s) <= columns {
		return s
	}
	used := 1 // for the ellipsis
	for i, r := range s {
		if used += displayWidth(string(r)); used > columns && columns > 0 {
			return s[:i] + "…"
		}
	}
	return ""
}
