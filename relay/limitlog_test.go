package relay

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLimitIsLoggedWhenItBeginsAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := &Server{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		require.NoError(t, s.Ready())
		for range 2 {
			for range 100 {
				s.limited("brep", "MessageRate")
				time.Sleep(10 * time.Second)
			}
			time.Sleep(2 * limitQuietTime)
		}
		require.NoError(t, s.Close())
		begins := `.*WARN.*limit="brep MessageRate" times=1 remedy="raise it in relay.Limits.Dialects"\n`
		ends := `.*no longer reached" limit="brep MessageRate" times=100\n`
		require.Regexp(t, "^("+begins+ends+"){2}$", log.String())
	})
}
