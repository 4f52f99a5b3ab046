package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	historyLogs      = 500
	historyEntrySize = 200
	historyRun       = 100  // entries that are added to one log in a row
	historyWindow    = 4096 // entries that are being stored
	historyAppends   = 100  // through the relay, before its memory is measured
)

// historyData returns a data directory with a multiple of the setting historyEntries. Filling it takes long, so
// all trials of a run share it.
func historyData(t *trial, multiple float64) (dir string, entries int, err error) {
	entries = int(multiple * float64(t.historyEntries))
	dir = filepath.Join(t.programs, fmt.Sprint("history-", entries))
	if _, err := os.Stat(dir); err == nil {
		return dir, entries, nil
	}
	t.timeout.Stop()
	defer t.timeout.Reset(trialTimeout)
	db, err := disk.Open(filepath.Join(dir, "store"), nil)
	if err != nil {
		return "", 0, err
	}
	fillLogs(t, db.Inbox(), entries)
	_, err = crypto.LoadOrCreateIdentity(filepath.Join(dir, "identity")) // a relay refuses data without one
	return dir, entries, errors.Join(err, db.Close(), context.Cause(t.ctx))
}

// fillLogs adds random entries to historyLogs feeds in turn. It bypasses the relay, where signatures and rate
// limits would make this take hours.
func fillLogs(t *trial, s inbox.Store, entries int) {
	var feeds [historyLogs]inbox.Address
	for i := range feeds {
		id := logs.ID(sha256.Sum256(fmt.Append(nil, i)))
		id[len(logs.Group{})] = byte(logs.KindFeed)
		feeds[i] = inbox.Address{Realm: relay.RealmLog, Name: string(id[:])}
	}
	window, data := make(chan struct{}, historyWindow), make([]byte, historyEntrySize)
	for n := 0; n < entries && t.ctx.Err() == nil; n++ {
		feed, now := feeds[n/historyRun%historyLogs], time.Now()
		e := &inbox.Entry{To: feed, From: feed, Data: data, Stored: now, Expires: now.AddDate(0, 0, 90)}
		_, _ = rand.Read(e.ID[:]) // never fails
		_, _ = rand.Read(data)
		window <- struct{}{}
		s.Put(t.ctx, e, inbox.Quota{}, func(r inbox.Result) {
			t.check(r.Err)
			<-window
		})
	}
}

// withHistory returns a measurement that starts a relay with default limits on such a directory. It passes
// measure the time until a client had logged in, after that client has written to a new group.
func withHistory(multiple float64, measure func(t *trial, ready time.Duration) float64) measurement {
	return func(t *trial) (sample, error) {
		dir, entries, err := historyData(t, multiple)
		if err != nil {
			return sample{}, err
		}
		t.env = []string{"GOMEMLIMIT=512MiB"}
		start := time.Now()
		if err := startSotto(t, "ws", "", "--data", dir); err != nil {
			return sample{}, err
		}
		c, err := sottoClients{}.connect(t, t.users[0])
		if err != nil {
			return sample{}, err
		}
		ready := time.Since(start)
		if err := checkStored(t, entries); err != nil {
			return sample{}, err
		}
		g, err := c.NewGroup(t.ctx)
		if err != nil {
			return sample{}, err
		}
		log, err := history.Open(t.ctx, g, benchName, nil)
		for i := 0; i < historyAppends && err == nil; i++ {
			err = log.Append(t.ctx, make([]byte, historyEntrySize))
		}
		return sample{value: measure(t, ready), serverCPU: math.NaN()}, err
	}
}

// historyRestart measures the milliseconds from the start of the relay to the first login.
func historyRestart(multiple float64) measurement {
	return withHistory(multiple, func(_ *trial, ready time.Duration) float64 { return ready.Seconds() * 1000 })
}

// historyMemory measures the relay's peak resident memory in MiB. That includes Pebble's cache, which may be
// outside of Go's heap.
func historyMemory(multiple float64) measurement {
	return withHistory(multiple, func(t *trial, _ time.Duration) float64 {
		t.sleep(t.settle)
		return peakMemory(t.server.pid)
	})
}

// checkStored returns an error unless the relay reports at least so many entries of logs.
func checkStored(t *trial, entries int) error {
	metrics, err := fetch(t.ctx, "http://"+t.server.profiler+"/metrics")
	if err != nil {
		return err
	}
	if n, _ := strconv.ParseFloat(field(metrics, "sotto_log_entries", " "), 64); n < float64(entries) {
		return fmt.Errorf("the relay has only %.0f of %d entries", n, entries)
	}
	return nil
}
