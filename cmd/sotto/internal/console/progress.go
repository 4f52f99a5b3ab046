package console

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// A Progress reports the progress of file transfers, as JSON lines or as a bar on a terminal. It is
// not safe for concurrent use.
type Progress struct {
	Console *Console
	JSON    bool

	last time.Time // of the latest report
}

// The minimum intervals between two reports.
const (
	barTime  = 100 * time.Millisecond
	lineTime = time.Second
)

// Report shows that done bytes of a file have been transferred since start. peer is the other side's
// address. size is -1 if it is unknown.
func (p *Progress) Report(name, peer string, done, size int64, start time.Time) error {
	now := time.Now()
	switch {
	case p.JSON && now.Sub(p.last) >= lineTime:
		p.last = now
		return WriteJSON(p.Console.Stdout, struct {
			Type string `json:"type"`
			Peer string `json:"peer"`
			Name string `json:"name"`
			Done int64  `json:"done"`
			Size int64  `json:"size"`
		}{"progress", peer, name, done, size})
	case !p.JSON && p.Console.IsTerminal && now.Sub(p.last) >= barTime:
		p.last = now
		return p.Console.ShowStatus(bar(name, done, size, now.Sub(start)))
	}
	return nil
}

// bar returns a line that fits into 80 columns.
func bar(name string, done, size int64, took time.Duration) string {
	const width, columns = 20, 20
	name = Printable(name)
	if utf8.RuneCountInString(name) > width {
		name = string([]rune(name)[:width-1]) + "…"
	}
	rate := InUnits(int64(float64(done) / max(took.Seconds(), 0.001)))
	if size < 0 {
		return fmt.Sprintf("%s: %s, %s/s", name, InUnits(done), rate)
	}
	share := min(float64(done)/float64(max(size, 1)), 1)
	full := int(share * columns)
	return fmt.Sprintf("%s [%s%s] %3.0f %% of %s, %s/s", name,
		strings.Repeat("#", full), strings.Repeat(" ", columns-full), 100*share, InUnits(size), rate)
}

// InUnits formats a number of bytes with a binary unit. A negative one is unknown.
func InUnits(n int64) string {
	switch {
	case n < 0:
		return "unknown size"
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	case n >= 1<<10:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%d B", n)
}
