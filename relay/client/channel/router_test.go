package channel

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
)

func TestLingeringRoutesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, accepted := &router{life: t.Context(), routes: make(map[routeID]*route), lingering: make(peerCounts)}, new(table)
		for peers, want := range map[int]int{1: maxLingeringPerPeer, 1000: maxLingeringPeers} {
			for i := range 1000 {
				key := crypto.PublicKey{byte(i % peers), byte(i % peers >> 8)}
				id := routeID{accepted, remoteID{key, [16]byte{byte(i)}}}
				s.leave(s.join(id))
			}
			s.mu.Lock()
			routes := len(s.routes)
			s.mu.Unlock()
			require.Equal(t, want, routes)
			time.Sleep(lingerTime)
			synctest.Wait()
			require.Empty(t, s.routes)
			require.Empty(t, s.lingering)
		}
	})
}
