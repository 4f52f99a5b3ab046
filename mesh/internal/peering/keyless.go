package peering

import (
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
)

// keylessPeers tracks, by address, the peers that the operator named without a key.
//
// If two relays name each other that way, neither knows whom to admit. But a relay that is dialled
// presents its key before it refuses the connection. That key is then admitted, and it is pinned
// once a handshake at that address has proved it.
type keylessPeers map[string]*keylessPeer

type keylessPeer struct {
	presented crypto.PublicKey // presented is the key that the peer presented at the last attempt, or zero.
	redial    chan struct{}    // cuts the backoff short
}

func newKeylessPeers(peers []Peer) keylessPeers {
	k := make(keylessPeers)
	for _, p := range peers {
		if p.Key == nil {
			k[p.Address] = &keylessPeer{redial: make(chan struct{}, 1)}
		}
	}
	return k
}

// presented reports whether the relay at one of the addresses has presented key.
func (k keylessPeers) presented(key crypto.PublicKey) bool {
	for _, p := range k {
		if p.presented == key && key != (crypto.PublicKey{}) {
			return true
		}
	}
	return false
}

// redial is called when a relay dials us. It may be one of these peers, which has just started.
func (k keylessPeers) redial() {
	for _, p := range k {
		chans.Signal(p.redial)
	}
}
