package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A transferEnd says how a transfer has ended. Zero: how it began is not known.
type transferEnd struct {
	whole  bool
	last   uint32   // index of the last part, if whole
	header [32]byte // likewise, its headerSum
	offer  [16]byte // id of the message with part 0, if not

	postponed *postponed // if its parts stay at the relay
	stored    bool       // the sender may have left the file at the relay
	reported  bool       // the sender has been sent a notice
}

// headerSum hashes a header, so that the Store does not contain file names.
func headerSum(h *crypto.TransferHeader) [32]byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(h.Size))
	return sha256.Sum256(append(append(b, h.SHA256[:]...), h.Name...))
}

// ends remembers how recent transfers ended, in order to answer late parts. Completed
// transfers have their own list, because strangers can cause any number of failed ones. They
// are also persisted, so that the next Client does not accept the same file again.
type ends struct {
	whole, others someEnds
	stored        *store.Files // nil: none
}

// open begins with what is in a store.
func (e *ends) open(ctx context.Context, s *store.Store) error {
	stored, files, err := s.OpenFiles(ctx)
	for _, f := range files {
		e.whole.set(transferKey{f.From, f.Transfer}, transferEnd{whole: true, last: f.LastPart, header: f.HeaderSum})
	}
	e.stored = stored
	return err
}

func (e *ends) get(k transferKey) (end transferEnd, known bool) {
	if end, known = e.whole.of[k]; !known {
		end, known = e.others.of[k]
	}
	return end, known
}

func (e *ends) set(k transferKey, end transferEnd) {
	if !end.whole {
		e.others.set(k, end)
		return
	}
	forgotten, full := e.whole.set(k, end)
	if e.stored == nil {
		return
	}
	e.stored.Put(store.File{From: k.peer, Transfer: k.id, LastPart: end.last, HeaderSum: end.header})
	if full {
		e.stored.Delete(forgotten.peer, forgotten.id)
	}
}

type someEnds struct {
	of    map[transferKey]transferEnd
	order []transferKey // the oldest first
}

const maxEnds = 1024

// set notes an end, and returns the one that it forgets for that if they are full.
func (e *someEnds) set(k transferKey, end transferEnd) (forgotten transferKey, full bool) {
	if e.of == nil {
		e.of = make(map[transferKey]transferEnd)
	}
	if _, known := e.of[k]; !known {
		if full = len(e.order) == maxEnds; full {
			forgotten = e.order[0]
			delete(e.of, forgotten)
			e.order = e.order[1:]
		}
		e.order = append(e.order, k)
	}
	e.of[k] = end
	return forgotten, full
}
