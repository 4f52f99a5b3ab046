package pool

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/putretry"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file stores and manages dead jobs, which count as stored messages.

// ErrNotDead is returned for a dead job that does not exist.
var ErrNotDead = errors.New("there is no such dead job; it may have been revived or deleted already")

const deadHeaderSize = 2

func deadEntry(e *inbox.Entry, reason poolwire.Reason) *inbox.Entry {
	dead := *e
	dead.To = poolstore.DeadOf(e.To)
	dead.Data = append([]byte{formatVersion, byte(reason)}, e.Data...)
	return &dead
}

// revivedEntry is the inverse of deadEntry. It returns nil for an unknown version.
func revivedEntry(a msg.Address, dead *inbox.Entry) (*inbox.Entry, poolwire.Reason) {
	if len(dead.Data) < deadHeaderSize || dead.Data[0] != formatVersion {
		return nil, 0
	}
	e := *dead
	e.To = a
	e.Data = dead.Data[deadHeaderSize:]
	return &e, poolwire.Reason(dead.Data[1])
}

// move puts the entry e, deletes the entry old, and returns e's number. If the destination already has an entry with
// the same sender and ID, move replaces it, because that entry may be the source of a move in the other direction,
// which is about to delete it. The exception is a live repeat, which stays; see isLiveRepeat.
func (t *Table) move(old, e *inbox.Entry, quota inbox.Quota) (seq uint64, _ error) {
	config := &t.config
	for seq == 0 {
		result := t.putAll([]*inbox.Entry{e}, quota)[0]
		config.Router.CountDisplaced(result, e.ID)
		if result.Err != nil {
			return 0, result.Err
		}
		if !result.Repeat {
			seq = result.Seq
			continue
		}
		isRepeat, err := t.isLiveRepeat(e, result.Seq)
		if err != nil {
			return 0, err
		}
		if isRepeat {
			n, err := config.Inbox.Delete(config.Context, old.To, old.Seq)
			config.Ledger.Move(ledger.Stored, ledger.DroppedDuplicate, n)
			return result.Seq, unlessPostponed(n, err)
		}
		n, err := config.Inbox.Delete(config.Context, e.To, result.Seq)
		config.Ledger.Move(ledger.Stored, ledger.DroppedDuplicate, n)
		if unlessPostponed(n, err) != nil {
			return 0, err
		}
	}
	n, err := config.Inbox.Delete(config.Context, old.To, old.Seq)
	// If nothing was deleted, the new entry counts as an additional message: the old one either remains, or has gone meanwhile.
	config.Ledger.Move(ledger.New, ledger.Stored, 1-n)
	return seq, unlessPostponed(n, err)
}

// isLiveRepeat reports whether the entry seq, which has the sender and ID of a revived job, is a copy that the sender
// has sent again. A worker at another node may be running that copy, so it must stay. The check needs an Inspector,
// because only an Inspector shows leased entries.
func (t *Table) isLiveRepeat(revived *inbox.Entry, seq uint64) (bool, error) {
	inspector, ok := inbox.As[inbox.Inspector](t.config.Inbox)
	if !ok || revived.To.Realm == poolstore.RealmDead {
		return false, nil
	}
	all, err := inspector.Messages(t.config.Context, revived.To)
	i := slices.IndexFunc(all, func(m inbox.Message) bool { return m.Seq == seq })
	return i >= 0 && all[i].Stored.UnixMilli() > revived.Stored.UnixMilli(), err
}

// deleteTwins deletes each dead job whose sender has sent it again, if that new copy is among the finished jobs.
func (t *Table) deleteTwins(a msg.Address, finished []*outcome) error {
	if len(finished) == 0 {
		return nil
	}
	config := &t.config
	n, err := t.CountDead(config.Context, a)
	if n == 0 || err != nil {
		return err
	}
	keys := make([]jobKey, len(finished))
	for i, o := range finished {
		keys[i] = o.job.key
	}
	results, err := t.probe(poolstore.DeadOf(a), keys)
	var twins []uint64
	for _, r := range results {
		if r.Repeat {
			twins = append(twins, r.Seq)
		}
	}
	if len(twins) == 0 {
		return err
	}
	n, err = config.Inbox.Delete(config.Context, poolstore.DeadOf(a), twins...)
	config.Ledger.Move(ledger.Stored, ledger.DroppedDuplicate, n)
	return err
}

// A Dead is a dead job.
type Dead struct {
	Seq     uint64
	Message msg.Message
	Stored  time.Time
	Reason  poolwire.Reason
}

// CountDead returns the number of a pool's dead jobs.
func (t *Table) CountDead(ctx context.Context, a msg.Address) (int, error) {
	n, _, err := t.config.Inbox.Count(ctx, poolstore.DeadOf(a))
	return n, err
}

// Dead yields the dead jobs of a pool, starting at the number from. An error ends the loop.
func (t *Table) Dead(ctx context.Context, a msg.Address, from uint64) iter.Seq2[Dead, error] {
	return func(yield func(Dead, error) bool) {
		for dead, err := range t.config.Inbox.Entries(ctx, poolstore.DeadOf(a), from) {
			if err != nil {
				yield(Dead{}, err)
				return
			}
			e, reason := revivedEntry(a, dead)
			if e == nil {
				continue
			}
			m, _ := t.config.Router.Open(e)
			if !yield(Dead{Seq: e.Seq, Message: m, Stored: e.Stored, Reason: reason}, nil) {
				return
			}
		}
	}
}

// A DeadName names a dead job. The number alone is not enough, because it could belong to another job after a restart.
type DeadName struct {
	Seq  uint64
	From [32]byte // zero if the sender's address is not a key
	ID   msg.ID
}

// findDead returns a dead job, and the entry that would revive it.
func (t *Table) findDead(a msg.Address, name DeadName) (dead, revived *inbox.Entry, err error) {
	dead, err = t.readOne(poolstore.DeadOf(a), name.Seq)
	if err != nil {
		return nil, nil, err
	}
	if dead != nil {
		revived, _ = revivedEntry(a, dead)
	}
	if revived == nil {
		return nil, nil, ErrNotDead
	}
	m, _ := t.config.Router.Open(revived)
	if from, _ := m.From.Key(); from != name.From || m.ID != name.ID {
		return nil, nil, ErrNotDead
	}
	return dead, revived, nil
}

// Revive returns a dead job to its pool. It needs no quota: the pool's two inboxes together do not grow.
func (t *Table) Revive(ctx context.Context, a msg.Address, name DeadName) error {
	dead, revived, err := t.findDead(a, name)
	if err != nil {
		return err
	}
	// Delete the job's count, in case its burial has failed to do so.
	err = t.config.State.Delete(ctx, poolstore.CountsBucket, countKey(a, newJob(revived).key))
	if err != nil {
		return err
	}
	err = t.forgetDiscard(a, newJob(revived).key) // DeleteDead may have failed halfway.
	if err != nil {
		return err
	}
	seq, err := t.move(dead, revived, inbox.Quota{})
	if seq != 0 {
		t.announce(a, []uint64{seq})
		t.announce(a, nil)
	}
	return err
}

// DeleteDead deletes a dead job. A job that has used up its attempts is remembered as discarded, since its sender may
// be sending it again. A job that is dead for another reason is not remembered, because its sender can seal it again.
func (t *Table) DeleteDead(ctx context.Context, a msg.Address, name DeadName) error {
	dead, _, err := t.findDead(a, name)
	if err != nil {
		return err
	}
	if _, reason := revivedEntry(a, dead); reason == poolwire.Exhausted {
		discarded := &inbox.Entry{
			To: poolstore.FinishedOf(a), From: dead.From, ID: dead.ID, Data: newMark(nil),
			Stored: time.Now(), Expires: dead.Expires,
		}
		err := t.putAll([]*inbox.Entry{discarded}, t.finishedQuota())[0].Err
		if putretry.IsFailure(err) {
			return err
		}
	}
	n, err := t.config.Inbox.Delete(context.WithoutCancel(ctx), dead.To, dead.Seq)
	t.config.Ledger.Move(ledger.Stored, ledger.DroppedErased, n)
	t.announce(a, nil)
	return unlessPostponed(n, err)
}

// announce calls Released on all nodes.
func (t *Table) announce(a msg.Address, seqs []uint64) {
	t.Released(a, seqs)
	if t.config.Member == nil {
		return
	}
	if member, err := t.config.Member(); err == nil { // without a membership, all nodes will read their inboxes again anyway
		member.Announce(a, seqs, false)
	}
}
