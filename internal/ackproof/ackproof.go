// Package ackproof defines what a recipient signs to confirm that it has read a message, and the
// marker in a message's id that says that only a sealed message may be confirmed under that id
// (spec native.md, "Delivery").
package ackproof

import "github.com/sotto-relay/sotto/internal/label"

const sealedMarker = "seal"

// Message returns the signed bytes.
func Message(sender [32]byte, id [16]byte) []byte {
	b := append(make([]byte, 0, len(label.Ack)+len(sender)+len(id)), label.Ack...)
	return append(append(b, sender[:]...), id[:]...)
}

// Mark returns id with the marker of a sealed message.
func Mark(id [16]byte) [16]byte {
	copy(id[12:], sealedMarker)
	return id
}

// Unmark returns id without the marker.
func Unmark(id [16]byte) [16]byte {
	if IsMarked(id) {
		clear(id[12:])
	}
	return id
}

// IsMarked reports whether id has the marker.
func IsMarked(id [16]byte) bool { return string(id[12:]) == sealedMarker }
