package compat

// This file writes invitation links, a stored file and a push subscription, which the first three releases lack.

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

func writeServiceStores(t *testing.T) {
	time.Sleep(time.Until(written))
	ctx := t.Context()
	r := newServiceRig(t, "relay")
	state := openStore(t, "clients").State()
	clients := make(map[*crypto.Identity]*client.Client)
	for _, who := range []*crypto.Identity{maker, joined, waiting, declined} {
		clients[who] = r.client(client.Config{Identity: who, Store: state})
		require.NoError(t, clients[who].PublishCard(ctx))
	}
	save := func(name, text string) { require.NoError(t, os.WriteFile(name, []byte(text), 0o600)) }

	group := must(clients[maker].NewGroup(ctx))
	chat := must(history.Open(ctx, group, "chat", nil))
	open := must(group.NewLink(ctx, client.LinkOptions{Name: "Open", Uses: 2, Lifetime: 24 * time.Hour}))
	guarded := must(group.NewLink(ctx, client.LinkOptions{Name: "Guarded", Approval: true, Lifetime: 48 * time.Hour}))
	revoked := must(group.NewLink(ctx, client.LinkOptions{Name: "Revoked", Lifetime: 72 * time.Hour}))
	require.NoError(t, group.RevokeLink(ctx, revoked.ID))
	save("link", open.URL())
	joinedGroup := must(must(clients[joined].JoinGroup(ctx, open, "Joined")).Wait(ctx))
	must(clients[waiting].JoinGroup(ctx, guarded, "Waiting"))
	must(clients[declined].JoinGroup(ctx, guarded, "Declined"))
	time.Sleep(time.Minute)
	require.NoError(t, group.Decline(ctx, declined.Public()))

	for _, text := range []string{"one", "two", "three"} {
		require.NoError(t, chat.Append(ctx, []byte(text)))
	}
	save("cursor", string(must(must(chat.Latest(ctx, 1)).Cursor().MarshalText())))

	ref := must(files.Put(ctx, clients[maker], strings.NewReader(attachment), &files.Options{Name: "a.txt", Type: "text/plain"}))
	save("file", ref.StringWithToken())

	time.Sleep(time.Minute)
	require.NoError(t, push.Subscribe(ctx, clients[joined], push.Subscription{
		Endpoint: "http://" + pushAddress + "/joined",
		Logs:     []*history.Log{must(history.Open(ctx, joinedGroup, "chat", nil))},
		Muted:    []crypto.PublicKey{muted.Public()},
	}))
	for _, c := range clients {
		require.NoError(t, c.Close())
	}
	synctest.Wait()
	require.NoError(t, admin.New(admin.Config{Server: r.server, Store: r.db, Identity: relayID}).Backup(ctx, "backup"))
}
