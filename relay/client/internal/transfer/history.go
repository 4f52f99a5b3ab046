package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// maxOutcomes is how many completed transfers are remembered, and how many others.
const maxOutcomes = 1024

// An outcome says how an incoming transfer ended. The zero value stands for a transfer whose
// offer was never seen.
type outcome struct {
	complete  bool
	lastPart  uint32   // lastPart is set only if the transfer is complete.
	headerSum [32]byte // headerSum is set only if the transfer is complete.
	offer     [16]byte // ID of the message with part 0, if not complete

	postponed *postponement // not nil if the parts stay at the relay
	stored    bool          // the sender may have left the file at the relay
	reported  bool          // the sender needs no further notice
}

// headerSum hashes a header, so that the store does not contain file names.
func headerSum(h *filepart.Header) [32]byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(h.Size))
	return sha256.Sum256(append(append(b, h.SHA256[:]...), h.Name...))
}

// A history remembers how recent transfers ended, in order to answer late parts. Completed
// transfers have their own cache, because strangers can cause any number of failed ones. They
// are also persisted, so that the next client does not accept the same file again.
type history struct {
	complete, others *ttlcache.Cache[key, outcome] // entries do not expire
	stored           *store.Files                  // nil without a store
}

func newHistory() *history {
	return &history{complete: ttlcache.New[key, outcome](maxOutcomes), others: ttlcache.New[key, outcome](maxOutcomes)}
}

func (h *history) restore(ctx context.Context, s *store.Store) error {
	stored, files, err := s.OpenFiles(ctx)
	if err != nil {
		return err
	}
	h.complete.OnRemove = func(k key, _ outcome) { stored.Delete(k.peer, k.id) }
	for _, f := range files {
		h.set(key{f.From, f.Transfer}, outcome{complete: true, lastPart: f.LastPart, headerSum: f.HeaderSum})
	}
	h.stored = stored
	return nil
}

func (h *history) get(k key) (o outcome, known bool) {
	if o, known = h.complete.Get(k, time.Time{}); known {
		return o, true
	}
	return h.others.Get(k, time.Time{})
}

func (h *history) set(k key, o outcome) {
	if !o.complete {
		h.others.Put(k, o, time.Time{})
		return
	}
	h.complete.Put(k, o, time.Time{})
	if h.stored != nil {
		h.stored.Put(store.File{From: k.peer, Transfer: k.id, LastPart: o.lastPart, HeaderSum: o.headerSum})
	}
}
