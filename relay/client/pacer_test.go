package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestPacerAdoptsLimits(t *testing.T) {
	limits := frame.CapabilitiesLimits{MessagesPerSecond: 10, MessageBurst: 1}
	for name, o := range map[string]struct {
		own     Config
		relay   frame.Capabilities
		seconds float64
	}{
		"unlimited": {},
		"limited":   {relay: frame.Capabilities{Limits: limits}, seconds: 90},
		"own rate":  {Config{MessageRate: 100, MessageBurst: 1}, frame.Capabilities{}, 9},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, start := newPacer(&o.own), time.Now()
			p.adopt(&o.relay)
			for range 901 {
				require.NoError(t, p.wait(t.Context(), &frame.Brep{Type: frame.TypeSealed}))
			}
			require.InDelta(t, o.seconds, time.Since(start).Seconds(), 0.01, name)
		})
	}
}

func TestDefaultPace(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob, start := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2), time.Now()
		for range 1000 {
			send(t, a, bob, "x", Clear())
		}
		require.Less(t, time.Since(start), 1000*time.Second/2500, "in simulated time")
	})
}
