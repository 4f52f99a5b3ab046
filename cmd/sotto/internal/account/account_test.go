//go:build long || medium

package account

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestUnencrypted(t *testing.T) {
	var errOut strings.Builder
	r, err := ParseRemote("--relay", "ws://relay.example", "")
	require.NoError(t, err)
	a := &Account{Console: &console.Console{Stderr: &errOut}, Remote: r}
	a.warnUnencrypted(nil)
	assert.Contains(t, errOut.String(), "the connection to ws://relay.example is not encrypted")
	assert.Equal(t, 1, strings.Count(errOut.String(), "\n"))
}

func TestExplainNamesTheClock(t *testing.T) {
	a := &Account{Remote: &Remote{}}
	for _, cause := range []error{client.ErrCardTime, fmt.Errorf("%w: %w", client.ErrCardTime, &client.ClockError{Ahead: -time.Hour})} {
		err := a.Explain(t.Context(), &client.CardError{Err: cause})
		assert.ErrorContains(t, err, "system clock")
		assert.NotContains(t, err.Error(), "may lie")
	}
}

func TestInterruptAfterAnAttemptHasTimedOut(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	a := &Account{Remote: &Remote{URL: new(url.URL)}}
	assert.Equal(t, console.ErrInterrupted, a.Explain(ctx, errors.Join(ctx.Err(), context.DeadlineExceeded)))
}

func TestClosingDoesNotReportTheClientsOwnLetters(t *testing.T) {
	var errOut strings.Builder
	a := &Account{Console: &console.Console{Stderr: &errOut}}
	settled := a.trace(nil, nil).Settled
	settled(crypto.PublicKey{1}, client.Receipt{ID: [16]byte{'g', 'r', 'u', 'p'}}, client.ErrClosed)
	assert.Empty(t, errOut.String())
	settled(crypto.PublicKey{1}, client.Receipt{ID: [16]byte{1}}, client.ErrClosed)
	assert.Contains(t, errOut.String(), "has failed")
}
