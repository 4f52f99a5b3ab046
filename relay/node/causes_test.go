package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
)

// The texts are those of released relays, so they are spelled out.
func TestCausesOfRefusals(t *testing.T) {
	for _, c := range []struct {
		code      frame.Code
		reason    string
		is, isNot error
	}{
		{frame.CodeInternal, "", client.ErrTemporary, client.ErrDenied},
		{frame.CodeInboxFull, "", client.ErrQuota, client.ErrTemporary},
		{frame.CodeReplaced, "", client.ErrReplaced, client.ErrDenied},
		{frame.CodeDenied, "the token has expired", client.ErrDenied, client.ErrTokenExpired},
		{frame.CodeDenied, "banned by the operator", client.ErrBanned, cause.ErrKicked},
		{frame.CodeDenied, "disconnected by the operator", cause.ErrKicked, client.ErrBanned},
		{frame.CodeNotAuthenticated, "", client.ErrNotAuthenticated, client.ErrTokenExpired},
		{frame.CodeNotAuthenticated, "the token has expired", client.ErrTokenExpired, cause.ErrInvitation},
		{frame.CodeNotAuthenticated, "this relay is private; a token is required", cause.ErrTokenRequired, client.ErrDenied},
		{frame.CodeNotAuthenticated, "the invitation link has expired", cause.ErrInvitation, client.ErrTokenExpired},
	} {
		refused := &client.RefusedError{Code: c.code, Reason: c.reason}
		ended := &brepconn.RelayError{Code: c.code, Reason: c.reason}
		for _, err := range []error{refused, ended} {
			assert.ErrorIs(t, err, c.is)
			assert.NotErrorIs(t, err, c.isNot)
		}
	}
}

type expiringAccess time.Time

func (a expiringAccess) Authenticate(context.Context, relay.Credentials) (relay.Permit, error) {
	return relay.Permit{Expires: time.Time(a)}, nil
}

func TestCausesOfAClientsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, Config{Access: expiringAccess(time.Now().Add(time.Minute))})
		newConfig := func() *client.Config {
			return &client.Config{Identity: testenv.Identity(t), Dial: n.Dialer("brep"), Logger: quiet}
		}
		config := newConfig()
		banned, err := client.New(t.Context(), config)
		require.NoError(t, err)
		defer banned.Close()
		_, err = n.Admin().Ban(t.Context(), admin.Target{Address: relay.KeyAddress(banned.Key())}, 0)
		require.NoError(t, err)
		<-banned.Done()
		assert.ErrorIs(t, banned.Err(), client.ErrBanned)
		_, err = client.New(t.Context(), config)
		assert.ErrorIs(t, err, client.ErrBanned)

		expired, err := client.New(t.Context(), newConfig())
		require.NoError(t, err)
		defer expired.Close()
		<-expired.Done()
		assert.ErrorIs(t, expired.Err(), client.ErrTokenExpired)
	})
}
