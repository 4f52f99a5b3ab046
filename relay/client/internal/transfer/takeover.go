package transfer

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A sender that was killed has cancelled nothing. This file keeps its transfers from getting in the
// way of later ones (spec native.md, "Files").

// abandonedAfter is how long a transfer may make no progress before it yields its slot.
const abandonedAfter = 2 * time.Minute

// makeRoom reports whether a sender may begin another transfer. If necessary, it ends the idlest of
// the abandoned ones that are in the way.
func (r *receiver) makeRoom(from crypto.PublicKey) bool {
	if r.policy.hasRoom(r.active, from, nil) {
		return true
	}
	var idlest *download
	for _, d := range r.active {
		if d.file != nil && time.Since(d.progressed) >= abandonedAfter &&
			(idlest == nil || d.progressed.Before(idlest.progressed)) && r.policy.hasRoom(r.active, from, d) {
			idlest = d
		}
	}
	if idlest != nil {
		r.postpone(idlest, ErrStalled)
	}
	return idlest != nil
}

// runMarker ends a transfer ID whose bytes 8 to 11 name the run of its sender.
const runMarker = "anew"

// NewID returns a random transfer ID, under which a file continues what an earlier run has sent of it.
// An ID that was derived from the file would do that too, but then the file could not be sent twice, and
// the answers that wait for the earlier run would be taken for new ones.
func (m *Manager) NewID() (id [16]byte) {
	_, _ = rand.Read(id[:8]) // never fails
	return [16]byte(slices.Concat(id[:8], m.run[:], []byte(runMarker)))
}

// supersedes reports whether d offers the same file as old, from another run of the same sender.
func (d *download) supersedes(old *download) bool {
	a, b := d.key.id, old.key.id
	return string(a[12:]) == runMarker && string(b[12:]) == runMarker && [4]byte(a[8:]) != [4]byte(b[8:]) &&
		d.key.peer == old.key.peer && d.header == old.header && d.stored == nil && old.stored == nil
}

// takeOver cancels the transfer that d supersedes, and gives its slot and its partial file to d. It
// reports whether there was one.
func (r *receiver) takeOver(d *download) bool {
	for _, old := range r.active {
		if !d.supersedes(old) {
			continue
		}
		if name := PartialName(d.key.peer, d.key.id); old.file != nil && old.file.root.Rename(old.file.name, name) == nil {
			d.inherited = filepath.Join(old.file.root.Name(), name)
		}
		r.fail(old, ErrCancelled)
		return true
	}
	return false
}

// placeInherited moves an inherited partial file to the directory that the policy has chosen. It removes
// the file if that fails, or if the policy has refused the offer.
func placeInherited(path, dir string, refusal error) {
	if refusal != nil || os.Rename(path, filepath.Join(dir, filepath.Base(path))) != nil {
		_ = os.Remove(path)
	}
}
