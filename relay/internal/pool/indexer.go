package pool

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/poolstore"
)

// This file keeps a dispatcher's index up to date.

const (
	// indexBatch is how many entries are added at a time. Workers begin before a long inbox has been read to its end.
	indexBatch = 1024

	// maxGrowth is how many jobs can be added to the index before the whole inbox is read again. This bounds the
	// number of stale jobs in the index, which have expired or were erased on another node.
	maxGrowth = 1 << 16

	// In a cluster, an index of up to maxKeptJobs jobs keeps entries of up to maxKeptSize bytes in memory. Leasing an
	// entry shows that it still exists, so it need not be read again.
	maxKeptJobs = 2048
	maxKeptSize = 1024
)

func (d *dispatcher) rescan() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mustRescan = true
	chans.Signal(d.toIndex)
}

func (d *dispatcher) reread(seqs []uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.released = append(d.released, seqs...)
	if len(d.released) > maxGrowth {
		d.mustRescan = true
		d.released = nil
	}
	chans.Signal(d.toIndex)
}

// An indexer is the state of the goroutine that reads the inbox.
type indexer struct {
	*dispatcher
	cursor  uint64 // the first entry that has not been read
	maxJobs int    // see maxGrowth
}

func (d *dispatcher) runIndexer() {
	stored, cancel := d.table.config.Router.Watch(d.address)
	defer cancel()
	x := &indexer{dispatcher: d}
	for {
		d.mu.Lock()
		whole := d.mustRescan || len(d.index.bySeq) > x.maxJobs
		released := d.released
		d.mustRescan = false
		d.released = nil
		d.mu.Unlock()
		d.persist(func() error {
			switch {
			case chans.Poll(d.deserted):
				return nil
			case whole:
				return x.readAll()
			}
			return x.readChanges(released)
		})
		select {
		case <-stored:
		case <-d.toIndex:
		case <-d.deserted:
			return
		}
	}
}

func (x *indexer) readAll() error {
	counts, err := poolstore.LoadCounts(x.table.config.Context, x.table.config.State, x.address)
	if err != nil {
		return err
	}
	x.mu.Lock()
	x.index.beginPass()
	x.mu.Unlock()
	x.cursor = 0
	err = x.readOn(counts)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.index.endPass()
	x.maxJobs = 2*len(x.index.bySeq) + maxGrowth
	x.changed()
	return nil
}

func (x *indexer) readChanges(released []uint64) error {
	slices.Sort(released)
	var jobs []*job
	err := x.table.readEach(x.address, slices.Compact(released), func(e *inbox.Entry) { jobs = append(jobs, newJob(e)) })
	if err == nil {
		err = x.table.refreshCounts(x.address, jobs)
	}
	if err != nil {
		return err
	}
	x.see(jobs)
	return x.readOn(nil)
}

// readOn indexes the entries from the cursor on. counts holds their counts from the State, and is empty if the entries are new.
func (x *indexer) readOn(counts map[string][]byte) error {
	config := &x.table.config
	var jobs []*job
	defer func() { x.see(jobs) }()
	for e, err := range config.Inbox.Entries(config.Context, x.address, x.cursor) {
		if err != nil || chans.Poll(x.deserted) {
			return err
		}
		j := newJob(e)
		if len(counts) > 0 {
			j.load(counts[countKey(x.address, j.key)])
		}
		x.cursor = e.Seq + 1
		jobs = append(jobs, j)
		if len(jobs) == indexBatch {
			x.see(jobs)
			jobs = nil
		}
	}
	return nil
}

func (x *indexer) see(jobs []*job) {
	if len(jobs) == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	for _, j := range jobs {
		if x.member == nil || len(x.index.bySeq) >= maxKeptJobs {
			j.entry = nil
		}
		// Counts from the State are trusted only in a cluster, since a single server has the latest counts in memory.
		x.index.see(j, x.member != nil && j.count != count{}, now)
	}
	x.changed()
}
