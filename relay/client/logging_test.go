package client

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestClosingIsNotLoggedAsARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			for {
				if _, err := c.readAny(); err != nil {
					return
				}
			}
		}}
		var log strings.Builder
		c, err := silent.client(func(cfg *Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			cfg.StartOffline = true
		})
		require.NoError(t, err)
		synctest.Wait()

		// The requests for the card and the attachment fail before their context ends.
		cancel := c.life.cancel
		c.life.cancel = func() {
			if c.life.Err() == nil {
				synctest.Wait()
			}
			cancel()
		}
		require.NoError(t, c.Close())
		require.NotContains(t, log.String(), "WARN")
	})
}
