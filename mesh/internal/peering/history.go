package peering

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

const (
	// A relay whose penalty points reach MaxPenalty is banned for BanTime.
	MaxPenalty = 10
	BanTime    = 10 * time.Minute

	// FailureMemory is how long failed dials count against a relay after its backoff has ended.
	FailureMemory = 10 * time.Minute

	failingAfter = 3 // failed dials after which a relay is no longer a member
	deadAfter    = 6 // failed dials after which its address is given up
)

// A history records how other relays have behaved: failed dials and protocol violations.
type history struct {
	records map[crypto.PublicKey]*record
	version uint64 // grows when a count of failures changes
}

type record struct {
	failures    int       // failures counts the failed attempts to dial since the last link.
	notBefore   time.Time // the end of the backoff
	penalty     float64
	bannedUntil time.Time
}

func newHistory() *history { return &history{records: make(map[crypto.PublicKey]*record)} }

// get returns a copy of a relay's record, which is zero if there is none.
func (h *history) get(key crypto.PublicKey) record {
	if r := h.records[key]; r != nil {
		return *r
	}
	return record{}
}

func (h *history) edit(key crypto.PublicKey) *record {
	r := h.records[key]
	if r == nil {
		r = new(record)
		h.records[key] = r
	}
	return r
}

// failed counts a failed dial, and returns the number of failures in a row.
func (h *history) failed(key crypto.PublicKey) int {
	r := h.edit(key)
	r.failures++
	h.version++
	return r.failures
}

// linked clears the failures of a relay.
func (h *history) linked(key crypto.PublicKey) {
	if r := h.records[key]; r != nil {
		r.failures, r.notBefore = 0, time.Time{}
		h.version++
	}
}

// penalize adds penalty points, and reports whether that has banned the relay.
func (h *history) penalize(key crypto.PublicKey, points float64, now time.Time) (banned bool) {
	r := h.edit(key)
	if r.penalty += points; r.penalty < MaxPenalty {
		return false
	}
	r.penalty, r.bannedUntil = 0, now.Add(BanTime)
	return true
}

// forgive takes one penalty point from every relay, forgets old failures and removes the records
// that say nothing. Relays that are being dialled keep their failures.
func (h *history) forgive(now time.Time, dialling func(crypto.PublicKey) bool) {
	for key, r := range h.records {
		r.penalty = max(0, r.penalty-1)
		if dialling(key) {
			continue
		}
		if r.failures > 0 && now.Sub(r.notBefore) > FailureMemory {
			r.failures = 0
			h.version++
		}
		if now.After(r.bannedUntil) && (r.failures == 0 && r.penalty == 0 || len(h.records) > 2*maxRelays) {
			delete(h.records, key)
		}
	}
}
