package audit

import (
	"io"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// TestBlockedLogger: a Logger that blocks while it reports a failure does not block deliveries.
func TestBlockedLogger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unread, stderr := io.Pipe()
		l := &Log{Sinks: []Sink{new(lossy)}, Logger: slog.New(slog.NewTextHandler(stderr, nil))}
		defer l.Close()
		defer unread.Close()
		deliver(l, 0, 1)
		synctest.Wait()
		require.True(t, l.mu.TryLock(), "Delivered would block") // synctest cannot time out on a mutex
		l.mu.Unlock()
	})
}
