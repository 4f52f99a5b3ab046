package pool

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file remembers finished jobs.

// A pool remembers up to maxFinished finished jobs. Once the store is fuller than crowdedFraction, it remembers only
// crowdedFinished, to leave room for messages.
const (
	maxFinished     = 1 << 16
	crowdedFinished = 1 << 13
	crowdedFraction = 0.8
)

// resendTime is how long clients keep resending a letter. A finished job is remembered for at least this long, even
// if letters expire sooner.
const resendTime = 7 * 24 * time.Hour

// A mark is the data of an entry in a pool's inbox of finished jobs.
type mark []byte

// newMark returns the mark of a job that was acknowledged with the given proof. An empty proof means that the job was discarded.
func newMark(proof []byte) mark { return append(mark{formatVersion}, proof...) }

// proof returns the proof in the mark, or nil if there is none.
func (m mark) proof() []byte {
	if len(m) <= 1 || m[0] != formatVersion {
		return nil
	}
	return m[1:]
}

// findMarks looks up which of the jobs repeat finished jobs, and sets their marks.
func (t *Table) findMarks(a msg.Address, handovers []*handover) error {
	keys := make([]jobKey, len(handovers))
	for i, h := range handovers {
		keys[i] = h.key
	}
	results, err := t.probe(poolstore.FinishedOf(a), keys)
	if err != nil {
		return err
	}
	for i, r := range results {
		if !r.Repeat {
			continue
		}
		e, err := t.readOne(poolstore.FinishedOf(a), r.Seq)
		if err != nil {
			return err
		}
		if e != nil {
			handovers[i].mark = e.Data
		}
	}
	return nil
}

// forgetDiscard deletes the mark of a job, if the mark says that the job was discarded.
func (t *Table) forgetDiscard(a msg.Address, key jobKey) error {
	to := poolstore.FinishedOf(a)
	results, err := t.probe(to, []jobKey{key})
	if err != nil || !results[0].Repeat {
		return err
	}
	e, err := t.readOne(to, results[0].Seq)
	if e == nil || mark(e.Data).proof() != nil {
		return err
	}
	return unlessPostponed(t.config.Inbox.Delete(t.config.Context, to, e.Seq))
}

// putMarks stores the marks of finished jobs, and returns the jobs for whose marks the store has no room.
func (d *dispatcher) putMarks(finished []*outcome) (refused []*outcome, failure error) {
	if len(finished) == 0 {
		return nil, nil
	}
	now := time.Now()
	to := poolstore.FinishedOf(d.address)
	entries := make([]*inbox.Entry, len(finished))
	for i, o := range finished {
		entries[i] = &inbox.Entry{To: to, From: o.job.key.from, ID: o.job.key.id, Data: o.mark, Stored: now}
		if d.terms.TTL > 0 {
			entries[i].Expires = now.Add(max(d.terms.TTL, resendTime))
		}
	}
	for i, r := range d.table.putAll(entries, d.table.finishedQuota()) {
		if errors.Is(r.Err, inbox.ErrStorageFull) {
			refused = append(refused, finished[i])
		} else if r.Err != nil && !errors.Is(r.Err, inbox.ErrExpired) {
			failure = r.Err
		}
	}
	return refused, failure
}

func (t *Table) finishedQuota() inbox.Quota {
	quota := inbox.Quota{Messages: maxFinished, DropOldest: true}
	if gauge, ok := inbox.As[inbox.Gauge](t.config.Inbox); ok {
		if used, _ := gauge.Fill(0); used > crowdedFraction {
			quota.Messages = crowdedFinished
		}
	}
	return quota
}
