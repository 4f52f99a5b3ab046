package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// A rig is what all trials of a run share.
type rig struct {
	*settings
	programs string             // the directory of the servers' programs
	users    []*crypto.Identity // by number; generated ahead, so that this is in no figure
	chatPace float64            // posts a second; see chatDelay
}

// measureAll builds the servers and measures the comparisons. If one fails, the report has those before it.
func measureAll(ctx context.Context, s *settings, selected []comparison) (*report, error) {
	dir, err := os.MkdirTemp(s.dir, ".run-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary directory; choose another place with -dir: %w", err)
	}
	defer os.RemoveAll(dir)
	g := &rig{settings: s, users: make([]*crypto.Identity, max(s.connections, chatMembers*s.chats, mailRecipients+mailSenders))}
	if g.programs, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	if err := checkDescriptors(max(s.connections, chatMembers*s.chats, subscribers) + 100); err != nil {
		return nil, err
	}
	log.Print("building sotto and nats-server")
	if err := buildServers(ctx, g.programs, s.sotto); err != nil {
		return nil, err
	}
	for i := range g.users {
		if g.users[i], err = crypto.GenerateIdentity(); err != nil {
			return nil, err
		}
	}
	r := &report{machine: describeRun(ctx, g), withCPU: hasProc()}
	for i, c := range selected {
		log.Printf("%d of %d: %s", i+1, len(selected), c.rows[0].name)
		results, err := g.compare(ctx, c)
		if err != nil {
			return r, err
		}
		r.results = append(r.results, results...)
	}
	return r, nil
}

// roundsOf returns how often the rows of a table are measured. Memory and the traffic of groups take long
// to measure and vary little.
func (g *rig) roundsOf(t *table) int {
	if t == memoryTable || t == peakTable || t == groupTable {
		return max(1, g.rounds/2)
	}
	return g.rounds
}

// compare lets NATS and the rows of c take turns, so that a change in the machine's speed affects
// all of them. Every other round runs in reverse order.
func (g *rig) compare(ctx context.Context, c comparison) ([]result, error) {
	type turn struct {
		name    string
		measure measurement
		samples *[]sample
	}
	var nats []sample
	var turns []turn
	if c.nats != nil {
		turns = append(turns, turn{c.table.other + " for " + c.rows[0].name, c.nats, &nats})
	}
	results := make([]result, len(c.rows))
	for i, r := range c.rows {
		results[i] = result{table: c.table, name: r.name, unit: c.unit, sharesNATS: i > 0}
		turns = append(turns, turn{r.name, r.sotto, &results[i].sotto})
	}
	for range g.roundsOf(c.table) {
		for _, turn := range turns {
			s, err := g.runTrial(ctx, turn.measure)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", turn.name, err)
			}
			*turn.samples = append(*turn.samples, s)
		}
		slices.Reverse(turns)
	}
	for i := range results {
		results[i].nats = nats
	}
	return results, nil
}
