package locate

import (
	"bytes"
	"crypto/sha256"

	"github.com/sotto-relay/sotto/crypto"
)

// ownersPerClient is how many relays are told where a client is.
const ownersPerClient = 3

// Owners returns the owners of a client, which are its rendezvous nodes: the relays with the
// highest SHA-256(relay key ‖ client key), highest first (spec mesh.md, "Where is a client").
// relays must not contain duplicates.
func Owners(client crypto.PublicKey, relays []crypto.PublicKey) []crypto.PublicKey {
	type rank struct {
		hash [32]byte
		key  crypto.PublicKey
	}
	var best [ownersPerClient]rank
	var b [2 * len(client)]byte
	copy(b[len(client):], client[:])
	n := 0
	for _, key := range relays {
		copy(b[:], key[:])
		x := rank{sha256.Sum256(b[:]), key}
		i := n
		for i > 0 && bytes.Compare(best[i-1].hash[:], x.hash[:]) < 0 {
			i--
		}
		if i == ownersPerClient {
			continue
		}
		copy(best[i+1:], best[i:])
		best[i] = x
		n = min(n+1, ownersPerClient)
	}
	keys := make([]crypto.PublicKey, n)
	for i := range keys {
		keys[i] = best[i].key
	}
	return keys
}
