package compat

// This file writes what the first four releases lack: the shared client store, lasting cards, records, guests,
// the pushes of devices, and a relay's files in its State.

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
	"github.com/sotto-relay/sotto/transport"
)

func writeDeviceStores(t *testing.T) {
	time.Sleep(time.Until(written))
	ctx := t.Context()
	save := func(name, text string) { require.NoError(t, os.WriteFile(name, []byte(text), 0o600)) }
	save("tokens", sponsorToken+"\n"+neighbourToken+"\n")
	r := newPrivateRig(t, "relay")
	phone := must(r.login(r.device("phone")))
	laptop := must(r.login(r.device("laptop")))

	// The others have random cards, whose keys are then lost. Only their lasting cards remain of use.
	clients := []*client.Client{phone, laptop}
	login := func(who *crypto.Identity, token string) *client.Client {
		c := must(r.login(client.Config{Identity: who, Token: token, Store: inbox.NewMemoryState(nil)}))
		require.NoError(t, c.PublishCard(ctx))
		clients = append(clients, c)
		return c
	}

	group := must(phone.NewGroup(ctx))
	room := must(chat.Open(ctx, phone, group, &chat.Options{Name: "Sponsor", Title: "Family"}))
	must(room.Post(ctx, "hello"))
	must(room.PostFile(ctx, strings.NewReader("attached"), &files.Options{Name: "a.txt"}))
	save("file", must(files.Put(ctx, phone, strings.NewReader("linked"), &files.Options{Link: true})).String())

	require.NoError(t, group.SetAlias(ctx, "home"))
	for _, name := range []string{"kept", "deleted"} {
		require.NoError(t, phone.UpdateRecord(ctx, name, func([]byte) ([]byte, error) { return []byte("value"), nil }))
	}
	require.NoError(t, phone.DeleteRecord(ctx, "deleted"))

	open := must(group.NewLink(ctx, client.LinkOptions{Uses: 3, Lifetime: 24 * time.Hour}))
	guarded := must(group.NewLink(ctx, client.LinkOptions{Approval: true, Lifetime: 48 * time.Hour}))
	save("link", open.URL())
	guestClient := login(guest, open.Pass())
	must(must(guestClient.JoinGroup(ctx, open, "Guest")).Wait(ctx))
	must(must(login(promoted, open.Pass()).JoinGroup(ctx, open, "Promoted")).Wait(ctx))
	must(login(applicant, guarded.Pass()).JoinGroup(ctx, guarded, "Applicant"))
	time.Sleep(time.Minute)
	require.NoError(t, r.node.Admin().PromoteGuest(ctx, promoted.Public()))

	// The guest leaves a second group while its owner is away, and so stays on that roster.
	neighbourClient := login(neighbour, neighbourToken)
	second := must(neighbourClient.NewGroup(ctx))
	must(chat.Open(ctx, neighbourClient, second, nil))
	left := must(must(guestClient.JoinGroup(ctx, must(second.NewLink(ctx, client.LinkOptions{})), "Guest")).Wait(ctx))
	time.Sleep(time.Minute)
	require.NoError(t, neighbourClient.Close())
	require.NoError(t, left.Leave(ctx))
	time.Sleep(time.Minute)

	greet(t, r, laptop, alice)

	// Each device contributes one of the two lists that they share.
	require.NoError(t, push.Subscribe(ctx, phone, push.Subscription{
		Endpoint: "http://" + pushAddress + "/phone",
		Logs:     []*history.Log{must(history.Open(ctx, group, chat.LogName, nil))},
	}))
	require.NoError(t, push.Subscribe(ctx, laptop, push.Subscription{
		Endpoint: "http://" + pushAddress + "/laptop",
		Muted:    []crypto.PublicKey{promoted.Public()},
	}))
	for _, c := range clients {
		require.NoError(t, c.Close())
	}

	// Two processes on the laptop each leave a letter in an outbox of their own.
	for _, text := range []string{"first process", "second process"} {
		offline := r.device("laptop")
		offline.StartOffline = true
		offline.Dial = func(context.Context) (transport.Conn, error) { return nil, net.ErrClosed }
		must(must(r.login(offline)).Send(ctx, alice.Public(), client.Text(text), client.NoWait()))
	}
	synctest.Wait()
	require.NoError(t, admin.New(admin.Config{Server: r.node.Server(), Store: r.db, Identity: relayID}).Backup(ctx, "backup"))
}

// greet lets a sender write to a contact once, since it can queue letters offline only for a contact whose card it has stored.
func greet(t *testing.T, r *privateRig, sender *client.Client, contact *crypto.Identity) {
	recipient := must(r.login(client.Config{Identity: contact, Token: neighbourToken}))
	require.NoError(t, recipient.PublishCard(t.Context()))
	must(sender.Send(t.Context(), contact.Public(), client.Text("hello")))
	require.Equal(t, []string{"hello"}, texts(recipient))
	require.NoError(t, recipient.Close())
	time.Sleep(time.Minute)
}
