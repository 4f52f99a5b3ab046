package manage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/terminal"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

const (
	minTopInterval = 10 * time.Millisecond
	clearScreen    = "\x1b[H\x1b[2J"
)

// Top reports the rates of each interval until ctx ends.
func (a *Admin) Top(ctx context.Context) error {
	interval, count := a.Interval, a.Count
	if interval < minTopInterval {
		return UsageError{fmt.Errorf("--interval must be at least %v", minTopInterval)}
	}
	before, err := a.sample(ctx)
	for i := 0; err == nil && (count == 0 || i < count) && retry.Sleep(ctx, interval); i++ {
		var now admin.Sample
		if now, err = a.sample(ctx); err == nil {
			err, before = a.showTop(newTopReport(before, now), count != 1), now
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) { // the usual way to end it
		return nil
	}
	return err
}

func (a *Admin) sample(ctx context.Context) (admin.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	return a.Relay.Sample(ctx)
}

func (a *Admin) showTop(r *topReport, repeats bool) error {
	if a.JSON {
		return console.WriteJSON(a.Out, r)
	}
	var screen bytes.Buffer // written at once, so that it does not flicker
	if repeats && terminal.EnableEscapes(a.Console.RawStdout) {
		screen.WriteString(clearScreen)
	}
	r.write(&screen)
	_, err := screen.WriteTo(a.Out)
	return err
}

// A topReport is one screen of sotto admin top.
type topReport struct {
	Time        time.Time             `json:"time"`
	Nodes       int                   `json:"nodes"`
	Silent      []cluster.NodeID      `json:"silent_nodes,omitempty"`
	Sessions    int                   `json:"sessions"`
	Stored      int                   `json:"stored_messages"`
	StoredBytes int64                 `json:"stored_bytes"`
	Messages    map[string]admin.Rate `json:"messages"`
	Dropped     map[string]admin.Rate `json:"dropped"`
	Limits      map[string]admin.Rate `json:"limits"`
	Ended       map[string]admin.Rate `json:"connections_ended"`
	Rejected    map[string]admin.Rate `json:"connections_rejected"`
}

// messageCounters are the keys of admin.Rates.Messages, which top shows even while they are zero.
var messageCounters = []string{"received", "accepted", "delivered", "expired", "dropped", "refused"}

func newTopReport(before, now admin.Sample) *topReport {
	rates := now.Since(before)
	r := &topReport{
		Time: now.Time.UTC(), Nodes: len(now.Nodes), Silent: now.Silent, Stored: now.Stored, StoredBytes: now.StoredBytes,
		Messages: make(map[string]admin.Rate), Limits: make(map[string]admin.Rate),
		Dropped: rates.Dropped, Ended: rates.Ended, Rejected: rates.Rejected,
	}
	if rate, ok := r.Ended[relay.CodeNone.String()]; ok {
		delete(r.Ended, relay.CodeNone.String())
		r.Ended["normal"] = rate
	}
	for _, node := range now.Nodes {
		r.Sessions += node.Stats.Sessions
	}
	for _, name := range messageCounters {
		r.Messages[name] = rates.Messages[name]
	}
	for limit, rate := range rates.Limits {
		name, _ := serve.DescribeLimit(limit.Dialect, limit.Name)
		sum := r.Limits[name] // several dialects may share a limit
		r.Limits[name] = admin.Rate{PerSecond: sum.PerSecond + rate.PerSecond, Total: sum.Total + rate.Total}
	}
	return r
}

func (r *topReport) write(out io.Writer) {
	fmt.Fprintf(out, "%s  nodes: %d  sessions: %d  stored: %d messages, %d bytes\n", stamp(r.Time), r.Nodes, r.Sessions, r.Stored, r.StoredBytes)
	if err := silenceError(r.Silent, "they are not counted"); err != nil {
		fmt.Fprintln(out, err)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	section := func(title string, rates map[string]admin.Rate, names []string) {
		if names == nil {
			names = slices.Sorted(maps.Keys(rates))
		}
		if len(names) == 0 {
			fmt.Fprintf(w, "%s\t%10s\n", title, "none")
			return
		}
		fmt.Fprintf(w, "%s\t%10s  %12s\n", title, "PER SECOND", "TOTAL")
		for _, name := range names {
			fmt.Fprintf(w, "  %s\t%10.1f  %12d\n", console.Printable(name), rates[name].PerSecond, rates[name].Total)
		}
	}
	section("MESSAGES", r.Messages, messageCounters)
	section("DROPPED", r.Dropped, nil)
	section("LIMITS HIT", r.Limits, nil)
	section("CONNECTIONS ENDED", r.Ended, nil)
	section("CONNECTIONS REJECTED", r.Rejected, nil)
	_ = w.Flush()
	fmt.Fprintln(out)
}
