package connection

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func TestPacerAdoptsLimits(t *testing.T) {
	limits := frame.CapabilitiesLimits{MessagesPerSecond: 10, MessageBurst: 1}
	for name, o := range map[string]struct {
		own     Bucket
		relay   frame.Capabilities
		seconds float64
	}{
		"unlimited": {},
		"limited":   {relay: frame.Capabilities{Limits: limits}, seconds: 90},
		"own rate":  {Bucket{Rate: 100, Burst: 1}, frame.Capabilities{}, 9},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, start := newPacer(o.own, Bucket{}), time.Now()
			p.adopt(&o.relay)
			for range 901 {
				require.NoError(t, p.Wait(t.Context(), &frame.Brep{Type: frame.TypeSealed}))
			}
			require.InDelta(t, o.seconds, time.Since(start).Seconds(), 0.01, name)
		})
	}
}

func TestRefundsStayWithinBurst(t *testing.T) {
	p, now := newPacer(Bucket{}, Bucket{}), time.Now()
	Bucket{1, 10}.applyTo(p.publications)
	now = now.Add(time.Minute)
	for range 4 {
		p.reservePublication(now)
		p.Refund()
		p.Refund()
	}
	free := 0
	for now = now.Add(time.Minute); p.reservePublication(now) == 0; {
		free++
	}
	require.Equal(t, 10, free)
}
