package mirror

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

var errDevice = errors.New("input/output error")

func TestCallersShareTheAttemptsOfALoader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		reads := 0
		repaired := time.Now().Add(time.Minute)
		loader := NewLoader("the bans", slog.New(slog.NewTextHandler(&log, nil)), func(context.Context) error {
			reads++
			if time.Now().Before(repaired) {
				return errDevice
			}
			return nil
		})
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for errors.Is(loader.Load(t.Context()), errDevice) {
					time.Sleep(time.Second)
				}
				assert.WithinRange(t, time.Now(), repaired, repaired.Add(backoff.Max))
			})
		}
		callers.Wait()
		assert.Less(t, reads, 60)
		assert.Regexp(t, `^.*cannot read the bans.*input/output error"\n.*the bans have been read.*\n$`, log.String())
	})
}

// A failingState reports an error for each write, which may take effect nevertheless.
type failingState struct {
	inbox.State
	takesEffect bool
}

func (s failingState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.takesEffect {
		_ = s.State.Put(ctx, bucket, key, value)
	}
	return errDevice
}

func (s failingState) Delete(ctx context.Context, bucket, key string) error {
	if s.takesEffect {
		_ = s.State.Delete(ctx, bucket, key)
	}
	return errDevice
}

func TestCopyFollowsTheStateAfterAFailedWrite(t *testing.T) {
	for _, takesEffect := range []bool{false, true} {
		for _, value := range [][]byte{[]byte("new"), nil} {
			state := inbox.NewMemoryState(nil)
			var copied []byte
			apply := func(item inbox.Item, _ bool) { copied = item.Value }
			require.NoError(t, Write(t.Context(), state, "b", inbox.Item{Key: "k", Value: []byte("old")}, apply))

			err := Write(t.Context(), failingState{state, takesEffect}, "b", inbox.Item{Key: "k", Value: value}, apply)
			require.ErrorIs(t, err, errDevice)
			stored, _, err := state.Get(t.Context(), "b", "k")
			require.NoError(t, err)
			assert.Equal(t, string(stored), string(copied))
		}
	}
}
