package pool

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file writes the outcomes of jobs to the stores.

type fate uint8

const (
	isGone     fate = iota // this server does not have the entry
	runsAgain              // the job runs again when its count says that it is due
	isFinished             // the job is remembered as finished, and then deleted
	isDeleted
	isDead  // the job must be moved to the dead jobs
	isMoved // the job has been moved to the dead jobs, and has left the inbox
)

// An outcome is what has become of a taken job.
type outcome struct {
	job     *job
	fate    fate
	mark    mark          // if the mark has a proof, the sender gets a notice with that proof
	id      msg.ID        // the message's ID, for that notice
	written chan struct{} // closed when the outcome has been written; may be nil
}

// report passes a job to the settler. The caller holds mu.
func (d *dispatcher) report(o outcome) {
	if o.fate != isDead { // free the entry now, since the settler may be far behind
		o.job.entry = nil
	}
	d.outcomes = append(d.outcomes, o)
	chans.Signal(d.toSettle)
}

func (d *dispatcher) lockAndReport(o outcome) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.report(o)
}

func (d *dispatcher) runSettler() {
	for isLast := false; !isLast; {
		select {
		case <-d.toSettle:
		case <-d.deserted:
			isLast = true
		}
		d.mu.Lock()
		batch := d.outcomes
		d.outcomes = nil
		d.mu.Unlock()
		if d.write(batch) {
			d.notifySenders(batch)
		}
		d.end(batch)
	}
}

// write writes a batch of outcomes to the stores. It returns false if persist gives up. The jobs then stay in the
// inbox, where its next reader finds them.
func (d *dispatcher) write(batch []outcome) bool {
	var finished []*outcome
	var deleted, released []uint64
	var counted []*job
	for i := range batch {
		o := &batch[i]
		if o.fate == isDead && !d.persist(func() error { return d.bury(o) }) {
			return false
		}
		switch o.fate {
		case isGone:
			continue
		case runsAgain:
			released = append(released, o.job.seq)
		case isFinished:
			finished = append(finished, o)
			fallthrough
		case isDeleted:
			deleted = append(deleted, o.job.seq)
			fallthrough
		case isMoved:
			o.job.count = count{}
		}
		counted = append(counted, o.job)
	}

	// A full store refuses marks, and gets room only when the jobs are deleted. Refused marks are therefore tried
	// again afterwards.
	var refused []*outcome
	remember := func() (err error) {
		refused, err = d.putMarks(finished)
		return err
	}
	if !d.persist(remember) || !d.persist(func() error { return d.delete(deleted) }) {
		return false
	}
	d.table.config.StoreFailed(d.table.deleteTwins(d.address, finished))
	finished = refused
	d.table.config.StoreFailed(remember())

	save := func() error { return d.saveCounts(counted, func(j *job) count { return j.count }) }
	return d.persist(save) && d.persist(func() error { return d.release(released) })
}

// bury moves a job to the pool's dead jobs, or postpones the move if there is no room for it.
func (d *dispatcher) bury(o *outcome) error {
	t, j, e := d.table, o.job, o.job.entry
	if j.key.id != (msg.ID{}) { // a worker may have had the job, and its entry may have been erased or replaced meanwhile
		found, err := t.probe(d.address, []jobKey{j.key})
		if err != nil {
			return err
		}
		// Only ErrInboxFull shows that the entry is gone. A store that is full may refuse the probe without looking
		// for the entry.
		if r := found[0]; errors.Is(r.Err, inbox.ErrInboxFull) || r.Repeat && r.Seq != j.seq {
			o.fate = isGone
			return nil
		}
	}
	quota := inbox.Quota{Messages: d.terms.Quota.Messages, Bytes: d.terms.Quota.Bytes}
	_, err := t.move(e, deadEntry(e, j.count.dead), quota)
	switch {
	case err == nil:
		t.buried.Add(1)
		o.fate = isMoved
	case errors.Is(err, inbox.ErrExpired):
		o.fate = isGone
	case isFull(err):
		j.count = j.count.postponed(time.Now(), burialDelay)
		o.fate = runsAgain
	default:
		return err
	}
	return nil
}

func (d *dispatcher) delete(seqs []uint64) error {
	if len(seqs) == 0 {
		return nil
	}
	config := &d.table.config
	n, err := config.Router.Remove(config.Context, d.address, seqs...)
	return unlessPostponed(n, err)
}

// unlessPostponed returns the error of a Delete, unless the store will record the removals when it has room.
func unlessPostponed(deleted int, err error) error {
	if deleted > 0 && errors.Is(err, inbox.ErrStorageFull) {
		return nil
	}
	return err
}

func (d *dispatcher) release(seqs []uint64) error {
	if d.member == nil || len(seqs) == 0 {
		return nil
	}
	config := &d.table.config
	err := config.Inbox.Release(config.Context, d.address, seqs...)
	if err == nil {
		d.member.Announce(d.address, seqs, false)
	}
	return err
}

func (d *dispatcher) notifySenders(batch []outcome) {
	var f sendq.Flusher
	f.Hold()
	defer f.Release()
	for _, o := range batch {
		if proof := o.mark.proof(); proof != nil {
			notice := msg.Notice{Kind: msg.NoticeAcknowledged, Peer: d.address, ID: o.id, Proof: proof}
			d.table.config.Router.Notify(o.job.key.from, notice, &f)
		}
	}
}

func (d *dispatcher) end(batch []outcome) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	for _, o := range batch {
		d.index.end(o.job, o.fate == runsAgain, now)
		if o.written != nil {
			close(o.written)
		}
	}
	d.changed()
}
