package brepclient

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestWatchdog(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		keepalive time.Duration
		signs     int // of life, one per keepalive
		sendAt    time.Duration
		bytes     int
		lostAt    time.Duration
	}{
		"no answer":                      {bytes: 100, lostAt: 12 * s},
		"no answer to an upload":         {bytes: 100 << 10, lostAt: 62 * s},
		"idle with a keepalive":          {keepalive: 4 * s, signs: 10, lostAt: 52 * s},
		"an upload with a keepalive":     {keepalive: 4 * s, bytes: 100 << 10, lostAt: 12 * s},
		"sending between two keepalives": {keepalive: 30 * s, sendAt: 25 * s, bytes: 100, lostAt: 37 * s},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, relay := fakeSession(t, formExtended, ClientOptions{}, pipe.Options{})
				client.watchdog.enabled = true // a pipe reports no progress
				client.ExpectKeepalive(c.keepalive)
				start := time.Now()
				go func() {
					for range c.signs {
						time.Sleep(c.keepalive)
						relay.write(&frame.Brep{Type: frame.TypePing, Payload: make([]byte, pingSize)})
					}
					if time.Sleep(c.sendAt); c.bytes > 0 {
						_ = client.Send(t.Context(), &frame.Brep{Type: frame.TypeRequest, Payload: make([]byte, c.bytes)})
					}
				}()
				_, err := client.Receive()
				require.ErrorIs(t, err, errSilent)
				require.InDelta(t, c.lostAt, time.Since(start), float64(watchInterval))
			})
		})
	}
}
