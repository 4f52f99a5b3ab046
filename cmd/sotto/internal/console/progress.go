package console

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"strings"
	"time"
)

// A Progress reports the progress of file transfers, as JSON lines or as a bar on a terminal. It is
// not safe for concurrent use.
type Progress struct {
	Console *Console
	JSON    bool

	last      time.Time // of the latest report
	histories map[transfer]history
}

// A transfer tells the files apart whose reports alternate.
type transfer struct {
	name, peer string
	start      time.Time
}

// The minimum intervals between two reports.
const (
	barTime  = 100 * time.Millisecond
	lineTime = time.Second
)

const (
	rateTime   = 5 * time.Second // over which the rate is measured
	stallTime  = 5 * time.Second // without progress, before the bar says so
	forgetTime = time.Hour       // without progress, before a history may be dropped
)

// Report shows that done bytes of a file have been transferred since start. peer is the other side's
// address. size is -1 if it is unknown. The bar stays until ClearStatus, and shows a stall by itself.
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
		h := p.record(transfer{name, peer, start}, sample{now, done})
		b := bar{name: name, done: done, size: size, rate: h.rate(), moved: h.latest().at}
		return p.Console.showStatus(b.line)
	}
	return nil
}

func (p *Progress) record(t transfer, s sample) history {
	if p.histories == nil {
		p.histories = make(map[transfer]history)
	}
	if p.histories[t] == nil {
		maps.DeleteFunc(p.histories, func(_ transfer, h history) bool { return s.at.Sub(h.latest().at) > forgetTime })
	}
	p.histories[t] = p.histories[t].add(s)
	return p.histories[t]
}

type sample struct {
	at   time.Time
	done int64
}

// A history has the recent moments at which a transfer has moved, oldest first.
type history []sample

func (h history) latest() sample { return h[len(h)-1] }

// add keeps the samples that span rateTime, or the latest two. It also drops everything up to a jump
// that makes the rate several times what it has been for a second since: those bytes were not sent, but
// resumed or skipped as a hole.
func (h history) add(s sample) history {
	switch {
	case len(h) == 0 || s.done < h.latest().done:
		return history{s}
	case s.done == h.latest().done:
		return h
	}
	h = append(h, s)
	for i := len(h) - 2; i > 0; i-- {
		if age := s.at.Sub(h[i].at); age >= rateTime || age >= time.Second && h[i-1:].rate() > 4*h[i:].rate() {
			return h[i:]
		}
	}
	return h
}

// rate returns bytes per second, or 0 if that is not yet known.
func (h history) rate() float64 {
	if len(h) < 2 {
		return 0
	}
	return float64(h.latest().done-h[0].done) / h.latest().at.Sub(h[0].at).Seconds()
}

// A bar is the state of a transfer at one report.
type bar struct {
	name       string
	done, size int64
	rate       float64
	moved      time.Time // when done last changed
}

// line returns the most detailed description that fits into columns.
func (b bar) line(columns int) string {
	var rate, outlook string
	switch still := time.Since(b.moved); {
	case still >= stallTime:
		outlook = ", stalled " + inTimeUnits(still.Seconds())
	case b.rate > 0:
		rate = ", " + InUnits(int64(b.rate)) + "/s"
		if b.done < b.size {
			outlook = ", " + inTimeUnits(float64(b.size-b.done)/b.rate) + " left"
		}
	}
	name := clip(strings.ReplaceAll(Printable(b.name), "\t", " "), max(columns/4, 8))
	done := InUnits(b.done)
	lines := []string{name + ": " + done + rate + outlook}
	if b.size >= 0 {
		share := min(float64(b.done)/float64(max(b.size, 1)), 1)
		gauge := func(width int) string {
			return fmt.Sprintf(" [%-*s] ", width, strings.Repeat("#", int(share*float64(width))))
		}
		done = fmt.Sprintf("%3d %%", int(100*share))
		all := done + " of " + InUnits(b.size) + rate + outlook
		lines = []string{name + gauge(20) + all, name + gauge(10) + all, name + " " + all, name + " " + done + rate + outlook}
	}
	short := strings.TrimSpace(done)
	for _, line := range append(lines, name+" "+done+outlook, short+outlook, cmp.Or(strings.TrimPrefix(outlook, ", "), short)) {
		if displayWidth(line) <= columns {
			return line
		}
	}
	return clip(short, columns)
}

// inTimeUnits formats a number of seconds with at most two units.
func inTimeUnits(seconds float64) string {
	const minute, hour, day = 60, 60 * 60, 24 * 60 * 60
	switch s := int(min(math.Ceil(seconds), 100*day)); {
	case s == 100*day:
		return ">99d"
	case s >= day:
		return fmt.Sprintf("%dd%02dh", s/day, s%day/hour)
	case s >= hour:
		return fmt.Sprintf("%dh%02dm", s/hour, s%hour/minute)
	case s >= minute:
		return fmt.Sprintf("%dm%02ds", s/minute, s%minute)
	default:
		return fmt.Sprintf("%ds", s)
	}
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
