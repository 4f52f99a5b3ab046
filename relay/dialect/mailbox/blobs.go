package mailbox

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// A blobTracker leases and removes blobs, and remembers removed ones so that a repeated request
// does not store them again. It is safe for concurrent use.
type blobTracker interface {
	// storeOnce calls deliver, unless the blob has been removed recently.
	storeOnce(ctx context.Context, to crypto.PublicKey, id relay.ID, deliver func() error) error

	// lease is Lease of the inbox, for one blob.
	lease(ctx context.Context, to crypto.PublicKey, until time.Time, seq uint64) ([]uint64, error)

	// tag returns the start of a blob's id. Ids with another tag are ignored.
	tag(to crypto.PublicKey, b held) [8]byte

	// acknowledge removes the blobs that a client has named, which may be gone or repeated.
	acknowledge(ctx context.Context, to crypto.PublicKey, blobs []held) error

	// remove removes blobs that the caller has leased.
	remove(ctx context.Context, to crypto.PublicKey, blobs []held) error
}

const removedBucket = "mailbox.removed"

// localBlobs is the blobTracker of a single relay.
type localBlobs struct {
	srv     *relay.Server
	log     *slog.Logger
	repeats time.Duration // Options.Repeats
	epoch   [8]byte       // identifies this process
	removed *ledger
	busy    keyed // blobs that are being stored or removed
	leasing keyed // mailboxes whose leases are being changed
}

func newLocalBlobs(srv *relay.Server, repeats time.Duration, log *slog.Logger) *localBlobs {
	t := &localBlobs{srv: srv, log: log, repeats: repeats, removed: newLedger(host.OfServer(srv), removedBucket, log)}
	_, _ = rand.Read(t.epoch[:]) // never fails
	return t
}

// tag returns the epoch, because leases end with the process and numbers may then be given again.
func (t *localBlobs) tag(crypto.PublicKey, held) [8]byte { return t.epoch }

func (t *localBlobs) storeOnce(ctx context.Context, to crypto.PublicKey, id relay.ID, deliver func() error) error {
	// Without the lock, a repeat could find the blob neither removed nor pending.
	if err := t.busy.lock(ctx, id); err != nil {
		return err
	}
	defer t.busy.unlock(id)
	if repeat, _, err := t.removed.has(ctx, to, id); repeat || err != nil {
		return err
	}
	return deliver()
}

func (t *localBlobs) acknowledge(ctx context.Context, to crypto.PublicKey, blobs []held) error {
	blobs, err := t.existing(ctx, to, blobs)
	if err != nil {
		return err
	}
	return t.remove(ctx, to, blobs)
}

// lease leases a blob, but not during the moment for which existing releases it.
func (t *localBlobs) lease(ctx context.Context, to crypto.PublicKey, until time.Time, seq uint64) ([]uint64, error) {
	if err := t.leasing.lock(ctx, relay.ID(to[:])); err != nil {
		return nil, err
	}
	defer t.leasing.unlock(relay.ID(to[:]))
	return t.srv.Inbox.Lease(ctx, address(to), until, seq)
}

// existing returns those of the blobs that are in the mailbox, each once, so that invented
// ids take no room in the ledger. A store does not list leased entries, but it reports which
// ones it can lease again.
func (t *localBlobs) existing(ctx context.Context, to crypto.PublicKey, blobs []held) ([]held, error) {
	bySeq := make(map[uint64]held, len(blobs))
	for _, b := range slices.Backward(blobs) { // the first mention counts
		bySeq[b.seq] = b
	}
	seqs := slices.Sorted(maps.Keys(bySeq))
	if err := t.leasing.lock(ctx, relay.ID(to[:])); err != nil {
		return nil, err
	}
	defer t.leasing.unlock(relay.ID(to[:]))
	if err := t.srv.Inbox.Release(ctx, address(to), seqs...); err != nil {
		return nil, err
	}
	seqs, err := t.srv.Inbox.Lease(ctx, address(to), time.Now().Add(defaultLease), seqs...)
	found := make([]held, len(seqs))
	for i, seq := range seqs {
		found[i] = bySeq[seq]
	}
	return found, err
}

// remove removes blobs that have been handed over. For a time they are remembered,
// so that a request to store one of them again is known for a repeat.
func (t *localBlobs) remove(ctx context.Context, to crypto.PublicKey, blobs []held) error {
	if len(blobs) == 0 {
		return nil
	}
	ids, seqs := splitBlobs(blobs)
	for _, id := range ids { // The ids are sorted and distinct, so the locks cannot deadlock.
		if err := t.busy.lock(ctx, id); err != nil {
			return err
		}
		defer t.busy.unlock(id)
	}
	// Before they are gone: or else a repeat could be taken for new in between.
	err := t.removed.add(ctx, to, time.Now().Add(t.repeats-time.Millisecond), ids...)
	if err != nil {
		t.log.Debug("mailbox: cannot record removed blobs, so a repeated store may duplicate them", "err", err) // readers can bring that about
	}
	n, err := t.srv.Remove(ctx, address(to), seqs...)
	if n > 0 && errors.Is(err, inbox.ErrStorageFull) {
		return nil // they are gone, and the store will record that when it has room
	}
	return err
}

// splitBlobs returns the ids of blobs, sorted and without duplicates, and their numbers.
func splitBlobs(blobs []held) (ids []relay.ID, seqs []uint64) {
	ids, seqs = make([]relay.ID, len(blobs)), make([]uint64, len(blobs))
	for i, b := range blobs {
		ids[i], seqs[i] = b.id, b.seq
	}
	slices.SortFunc(ids, func(a, b relay.ID) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(ids), seqs
}
