package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestDefaultPace(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob, start := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2), time.Now()
		for range 1000 {
			send(t, a, bob, "x", Clear())
		}
		require.Less(t, time.Since(start), 1000*time.Second/2500, "in simulated time")
	})
}
