package client

import (
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// TestPublicationRate runs with the default settings of both clients. Nothing may be lost, and the relay
// must never have to stop reading because of the publication rate, which would delay heartbeats too.
func TestPublicationRate(t *testing.T) {
	testenv.Long(t)
	skipInRace(t)
	for name, c := range map[string]struct {
		limits      relay.DialectLimits
		options     []SubscribeOption
		handling    time.Duration // of one publication
		count       int
		least, most float64 // the rate at which the second half is published
	}{
		"fast subscriber": {count: 2000, least: 8000, most: 10_100},
		"slow subscriber": {count: 3000, handling: 2 * time.Millisecond, least: 200, most: 1000},
		"small buffer":    {count: 900, options: []SubscribeOption{Buffer(500)}, least: 195, most: 205},
		"explicit rate":   {count: 300, limits: relay.DialectLimits{PublicationRate: 300, PublicationBurst: 100}, least: 295, most: 305},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.limits = relay.Limits{Dialects: map[string]relay.DialectLimits{"brep": c.limits}}
				var throttled atomic.Bool
				r.start().server.OnLimit = func(_, limit string) {
					if limit == "PublicationRate" {
						throttled.Store(true)
					}
				}
				alice, bob := r.client(testenv.NumberedIdentity(1), nil), r.client(testenv.NumberedIdentity(2), nil)
				sub := subscribe(t, bob, "a", c.options...)
				time.Sleep(time.Second)
				received := make(chan int)
				go func() {
					n := 0
					for p, err := range sub.Messages(t.Context()) {
						if err != nil || string(p.Data) != strconv.Itoa(n) {
							break
						}
						if n++; n == c.count {
							break
						}
						time.Sleep(c.handling)
					}
					received <- n
				}()
				var half time.Time
				for i := range c.count {
					if i == c.count/2 {
						half = time.Now()
					}
					publish(t, alice, "a", strconv.Itoa(i))
				}
				rate := float64(c.count/2) / time.Since(half).Seconds()
				require.Equal(t, c.count, <-received)
				require.True(t, c.least <= rate && rate <= c.most, "%.0f a second", rate)
				require.False(t, throttled.Load())
			})
		})
	}
}

func TestIdleWildcardSubscriberDelaysNoGroup(t *testing.T) {
	skipInRace(t)
	withTopicsScene(t, func(s *topicsScene) {
		subscribe(s.T, s.stranger, "#", Buffer(2))
		start := time.Now()
		for range 1000 {
			_, err := s.anns.Topics(NamesBlinded).Publish(s.Context(), "a", []byte("x"), NoWait())
			require.NoError(s, err)
		}
		send(s.T, s.ann, testenv.NumberedIdentity(2), "letter")
		require.Less(s, time.Since(start), time.Second/2)
	})
}
