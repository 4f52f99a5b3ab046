package endpoint

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

func TestEndpointsThatCannotBeRestoredAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		requests := request.NewTable()
		requests.Connect()
		table := NewTable(requests, nil, slog.New(slog.NewTextHandler(&log, nil)))
		answer := func(refusal error) {
			call, err := requests.Next(t.Context())
			assert.NoError(t, err)
			requests.Settle(call.Number, nil, refusal)
		}
		connect := func(supported bool) (disconnect func()) {
			ctx, cancel := context.WithCancel(t.Context())
			table.Connect(&Conn{Context: ctx, Supported: supported})
			return cancel
		}

		disconnect := connect(true)
		go answer(nil)
		require.NoError(t, table.Bind(t.Context(), [16]byte{1}, func(crypto.PublicKey, frame.Channel, []byte) {}))
		require.Empty(t, log.String())
		disconnect()

		disconnect = connect(true)
		answer(errors.New("too many endpoints"))
		require.Contains(t, log.String(), "too many endpoints")
		require.NoError(t, table.Check(t.Context()), "other endpoints remain usable")
		disconnect()

		connect(false)
		require.Contains(t, log.String(), "does not support channels")
		require.ErrorIs(t, table.Check(t.Context()), ErrUnsupported)
	})
}
