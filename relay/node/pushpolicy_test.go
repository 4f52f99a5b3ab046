package node

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/webpush"
)

func TestAccessAndPolicyBothDecideOnPushes(t *testing.T) {
	ann, bob, cat := testenv.Identity(t), testenv.Identity(t), testenv.Identity(t)
	keys := filepath.Join(t.TempDir(), "keys")
	require.NoError(t, os.WriteFile(keys, []byte(ann.String()+"\n"+bob.String()+"\n"+cat.String()), 0o600))
	members, err := access.Open(access.Config{KeyFile: keys})
	require.NoError(t, err)
	n := start(t, Config{Access: members, Policy: relay.Policy{Push: func(_ context.Context, info relay.PushInfo) error {
		if info.To == relay.KeyAddress(cat.Public()) {
			return &relay.Refusal{Code: relay.CodeDenied}
		}
		return nil
	}}})
	require.NoError(t, os.WriteFile(keys, []byte(ann.String()+"\n"+cat.String()), 0o600))
	require.NoError(t, n.Reload())

	ask := n.Server().Policy.Push
	require.NoError(t, ask(t.Context(), relay.PushInfo{To: relay.KeyAddress(ann.Public())}))
	require.Error(t, ask(t.Context(), relay.PushInfo{To: relay.KeyAddress(bob.Public())}))
	require.Error(t, ask(t.Context(), relay.PushInfo{To: relay.KeyAddress(cat.Public())}))
}

func TestPushesNeedAnAccessOrPolicyThatDecidesAboutThem(t *testing.T) {
	id := testenv.Identity(t)
	pusher, err := webpush.New(id, webpush.Options{Contact: "mailto:ops@example.org"})
	require.NoError(t, err)
	c := Config{Identity: id, Push: pusher, Access: membersOnly{}, Logger: quiet}
	_, err = New(c)
	require.ErrorContains(t, err, "the method CheckPush")

	c.Policy.Push = func(context.Context, relay.PushInfo) error { return nil }
	require.NoError(t, start(t, c).Server().Ready())
}
