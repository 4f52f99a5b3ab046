package client

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

func TestNewWarnsOnceWhileItWaits(t *testing.T) {
	for wait, want := range map[time.Duration]int{5 * time.Second: 0, time.Hour: 1} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			_, err := New(ctx, &Config{
				Identity: testenv.Identity(t), Logger: slog.New(slog.NewTextHandler(&log, nil)),
				Dial: func(context.Context) (transport.Conn, error) { return nil, errors.New("nobody listens") },
			})
			assert.ErrorIs(t, err, context.DeadlineExceeded)
			time.Sleep(time.Minute)
			synctest.Wait()
			assert.Equal(t, want, strings.Count(log.String(), "nobody listens"), log.String())
		})
	}
}

func TestLongTimeWithoutRelayIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var log strings.Builder
		c := r.client(testenv.Identity(t), func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		for _, outage := range []time.Duration{time.Hour, time.Second, time.Minute} {
			r.stop()
			time.Sleep(outage)
			r.start()
			time.Sleep(time.Minute)
		}
		assert.NoError(t, c.Close())
		assert.Equal(t, 2, strings.Count(log.String(), errDown.Error()), log.String())
		assert.Equal(t, 2, strings.Count(log.String(), "offline_for"), log.String())
	})
}
