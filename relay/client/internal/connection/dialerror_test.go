package connection_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestMalformedURLFailsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := client.New(ctx, &client.Config{Identity: testenv.NumberedIdentity(1), Dial: ws.Dialer("ws:/[", nil)})
		require.ErrorIs(t, err, transport.ErrInvalidAddress)
		require.NoError(t, ctx.Err())
	})
}

func TestRejectionIsLoggedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
		defer cancel()
		_, err := client.New(ctx, &client.Config{
			Identity: testenv.NumberedIdentity(1), Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Dial: func(context.Context) (transport.Conn, error) {
				return nil, fmt.Errorf("HTTP 404: %w", transport.ErrRejected)
			},
		})
		require.ErrorIs(t, err, transport.ErrRejected)
		require.Contains(t, log.String(), "HTTP 404")
	})
}
