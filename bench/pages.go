package main

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	pageEntries = 50
	shortLog    = 100 // entries
	pageRepeats = 41
)

// A storeChoice prepares a relay's store, and returns the flags that select it.
type storeChoice func(*trial) (flags []string, err error)

func inMemory(*trial) ([]string, error) { return nil, nil }
func onDisk(*trial) ([]string, error)   { return []string{"--data", "data"}, nil }

func inPostgres(t *trial) ([]string, error) {
	_, flags, err := startPostgres(t, nil)
	return flags, err
}

// startPostgres returns a database, and the flags of a node that uses it.
func startPostgres(t *trial, o *pgtest.Options) (*pgtest.Server, []string, error) {
	server, stop, err := pgtest.Launch(o)
	if err != nil {
		return nil, nil, err
	}
	t.cleanup(stop)
	key := filepath.Join(t.dir, "relay.key")
	_, err = crypto.LoadOrCreateIdentity(key)
	return server, []string{"--cluster", server.URL(), "--identity", key}, err
}

// withFeed returns a measurement that fills a feed with logEntries, or shortLog, and passes measure its group.
func withFeed(choose storeChoice, long bool, measure func(g *sottoGroup, entries int) (float64, error)) measurement {
	return func(t *trial) (sample, error) {
		entries := shortLog
		if long {
			entries = t.logEntries
		}
		flags, err := choose(t)
		if err != nil {
			return sample{}, err
		}
		l, err := startWriters(t, func(t *trial) (store, error) { return startGroupWith(t, t.logWriters+1, flags) }, 1, messageSize, int64(entries))
		if err != nil {
			return sample{}, err
		}
		t.senders.Wait()
		t.sleep(t.settle)
		value, err := measure(l.store.(*sottoGroup), entries)
		return sample{value: value, serverCPU: math.NaN()}, err
	}
}

func latestPage(t *trial, log *history.Log) error {
	p, err := log.Latest(t.ctx, pageEntries)
	if err == nil && len(p.Entries) != pageEntries {
		return fmt.Errorf("the page has %d entries", len(p.Entries))
	}
	return err
}

// latestTime returns the median milliseconds for the latest page.
func latestTime(g *sottoGroup, _ int) (float64, error) {
	var times []float64
	for range pageRepeats {
		start := time.Now()
		if err := latestPage(g.t, g.log); err != nil {
			return 0, err
		}
		times = append(times, time.Since(start).Seconds()*1000)
	}
	slices.Sort(times)
	return median(times), nil
}

// latestDownload returns the KB that a new member downloads from its login to the latest page.
func latestDownload(g *sottoGroup, _ int) (float64, error) {
	var m meter
	t, user := g.t, g.t.users[g.t.logWriters+1]
	if err := g.group.Add(t.ctx, user.Public()); err != nil {
		return 0, err
	}
	c, err := sottoClients{configure: m.attach}.connect(t, user)
	if err != nil {
		return 0, err
	}
	log, err := history.Open(t.ctx, c.Group(g.group.Owner(), g.group.ID()), benchName, nil)
	if err == nil {
		err = latestPage(t, log)
	}
	return float64(m.downloaded.Load()) / 1000, err
}

var errIncomplete = errors.New("the log was not read exactly once, and without a gap")

// forwards returns the seconds for reading the whole log.
func forwards(g *sottoGroup, entries int) (float64, error) {
	start := time.Now()
	for e, err := range g.log.Read(g.t.ctx, history.Cursor{}) {
		if err != nil {
			return 0, err
		}
		if entries -= len(e.Items); e.Gap || e.CaughtUp {
			break
		}
	}
	if entries != 0 {
		return 0, errIncomplete
	}
	return time.Since(start).Seconds(), nil
}

// backwards is forwards in pages from the end.
func backwards(g *sottoGroup, entries int) (float64, error) {
	start := time.Now()
	p, err := g.log.Latest(g.t.ctx, 0)
	for err == nil && p.More {
		if p, err = p.Earlier(g.t.ctx, pageEntries); err == nil && !slices.ContainsFunc(p.Entries, func(e *history.Entry) bool { return e.Gap }) {
			entries -= len(p.Entries)
		}
	}
	if err == nil && entries != 0 {
		err = errIncomplete
	}
	return time.Since(start).Seconds(), err
}
