package mailbox

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

var errNoCluster = later(http.StatusServiceUnavailable, "the relay is not connected to its cluster", 2*time.Second)

// useCluster sets the handler up as one of several that serve the same mailboxes.
func (h *handler) useCluster(state inbox.SharedState) {
	server := host.OfServer(h.srv)
	h.proofs = &sharedGuard{Options: &h.Options, state: state, used: newSharedLedger(server, usedBucket, h.PerKey, h.log)}
	h.blobs = &sharedBlobs{
		srv: h.srv, log: h.log, repeats: h.Repeats, secret: h.resume.loaded,
		removed: newSharedLedger(server, removedBucket, ledgerEach, h.log),
	}
	h.ready = func(ctx context.Context) error {
		if h.srv.Ready() != nil {
			return errNoCluster
		}
		return h.resume.loadShared(ctx)
	}
}

// sharedGuard is the replayGuard of a node in a cluster.
//
// A lock cannot be held across nodes for the length of a long poll. So begin consumes a timestamp
// too, and abort gives it back. Meanwhile, other nodes refuse an identical request instead of
// letting it wait.
type sharedGuard struct {
	*Options
	state inbox.SharedState
	locks statelock.Locks
	used  *sharedLedger
}

func (g *sharedGuard) begin(ctx context.Context, p *proof) error {
	id := p.id()
	return g.locks.Do(ctx, g.state, usedBucket, string(id[:]), func(ctx context.Context) error {
		switch used, err := g.used.has(ctx, p.key, id); {
		case err != nil:
			return err
		case used:
			return errUsed
		case g.stale(p), !g.expiry(p).After(g.used.imported.floor(p.key)): // it may have been forgotten
			return errStamp
		}
		err := g.used.add(ctx, p.key, g.expiry(p), id)
		if errors.Is(err, errOwnerFull) {
			return errBusyKey
		}
		return err
	})
}

func (*sharedGuard) commit(context.Context, *proof) error { return nil }

func (g *sharedGuard) abort(ctx context.Context, p *proof) {
	_ = g.used.remove(ctx, p.key, g.expiry(p), p.id()) // if this fails, the client has to sign again
}

// sharedBlobs is the blobTracker of a node in a cluster. Storing and removing take the lock of the
// mailbox. Leasing needs none, because the inbox decides between the nodes.
type sharedBlobs struct {
	srv     *relay.Server
	log     *slog.Logger
	repeats time.Duration // Options.Repeats
	secret  func() []byte // the same on all nodes
	locks   statelock.Locks
	removed *sharedLedger
}

// tag returns a MAC, which proves to any node that the id is not invented. A cluster's inbox never
// gives a number again, so an id stays valid after a restart.
func (t *sharedBlobs) tag(to crypto.PublicKey, b held) [8]byte {
	mac := hmac.New(sha256.New, t.secret())
	for _, part := range [][]byte{[]byte(label.BlobID), to[:], binary.BigEndian.AppendUint64(nil, b.seq), b.id[:]} {
		mac.Write(part)
	}
	return [8]byte(mac.Sum(nil))
}

func (t *sharedBlobs) lease(ctx context.Context, to crypto.PublicKey, until time.Time, seq uint64) ([]uint64, error) {
	// A lease that took effect after the caller stopped waiting would never be released.
	return t.srv.Inbox.Lease(context.WithoutCancel(ctx), address(to), until, seq)
}

func (t *sharedBlobs) storeOnce(ctx context.Context, to crypto.PublicKey, id relay.ID, deliver func() error) error {
	return t.locked(ctx, to, func(ctx context.Context) error {
		if repeat, err := t.removed.has(ctx, to, id); repeat || err != nil {
			return err
		}
		return deliver()
	})
}

// acknowledge records only blobs that are not on record, so that a replay takes no room.
func (t *sharedBlobs) acknowledge(ctx context.Context, to crypto.PublicKey, blobs []held) error {
	ids, seqs := splitBlobs(blobs)
	ids, err := t.removed.missing(ctx, to, ids)
	if err != nil {
		return err
	}
	return t.recordAndRemove(ctx, to, ids, seqs)
}

func (t *sharedBlobs) remove(ctx context.Context, to crypto.PublicKey, blobs []held) error {
	ids, seqs := splitBlobs(blobs)
	return t.recordAndRemove(ctx, to, ids, seqs)
}

func (t *sharedBlobs) recordAndRemove(ctx context.Context, to crypto.PublicKey, ids []relay.ID, seqs []uint64) error {
	if len(seqs) == 0 {
		return nil
	}
	return t.locked(ctx, to, func(ctx context.Context) error {
		switch err := t.removed.add(ctx, to, time.Now().Add(t.repeats-time.Millisecond), ids...); {
		case errors.Is(err, errOwnerFull), errors.Is(err, errLedgerFull), errors.Is(err, inbox.ErrStorageFull):
			// Readers must still be able to empty their mailboxes.
			t.log.Debug("mailbox: cannot record removed blobs, so a repeated store may duplicate them", "err", err)
		case err != nil:
			return err
		}
		_, err := t.srv.Remove(ctx, address(to), seqs...)
		return err
	})
}

func (t *sharedBlobs) locked(ctx context.Context, to crypto.PublicKey, f func(context.Context) error) error {
	return t.locks.Do(ctx, t.srv.State, removedBucket, string(to[:]), f)
}
