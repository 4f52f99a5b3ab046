package compat

// This file writes what the first five releases lack: signed moves, deadlines, batches, idempotency keys, uploaders of files,
// read-only and renamed groups, silenced devices, the flag fetches_files, and the network and time of records.

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/cardflag"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/push"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func writeMoveStores(t *testing.T) {
	time.Sleep(time.Until(written))
	ctx := t.Context()
	require.NoError(t, os.WriteFile("tokens", []byte(sponsorToken+"\n"+neighbourToken+"\n"), 0o600))
	r := newPrivateRig(t, "relay")
	writeRecordNetwork(t)

	fetchesFiles := cardflag.Dial(r.node.Dialer("brep"))
	member := must(r.login(client.Config{Identity: neighbour, Token: neighbourToken, Dial: fetchesFiles}))
	require.NoError(t, member.PublishCard(ctx))
	file := must(files.Put(ctx, member, strings.NewReader("uploaded"), nil))
	require.NoError(t, os.WriteFile("file", []byte(file.String()), 0o600))
	require.NoError(t, member.Close())
	writeMovedGroup(t, r)

	phone := must(r.login(r.device("phone")))
	news := writeChat(t, phone, must(phone.NewReadOnlyGroup(ctx)), "read-only")
	require.NoError(t, news.Rename(ctx, "Renamed"))

	laptop := must(r.login(r.device("laptop")))
	require.NoError(t, push.Subscribe(ctx, phone, push.Subscription{Endpoint: "http://" + pushAddress + "/phone"}))
	require.NoError(t, push.Subscribe(ctx, laptop, push.Subscription{Endpoint: "http://" + pushAddress + "/laptop"}))
	require.NoError(t, laptop.Close())
	require.Equal(t, 1, must(push.SilenceOthers(ctx, phone)))
	writeJobs(t, r, phone)

	synctest.Wait()
	require.NoError(t, admin.New(admin.Config{Server: r.node.Server(), Store: r.db, Identity: relayID}).Backup(ctx, "backup"))
}

// writeChat adds the neighbour to a group, posts a message, and saves the group's ID in a file.
func writeChat(t *testing.T, owner *client.Client, group *client.Group, file string) *chat.Chat {
	id := group.ID()
	require.NoError(t, os.WriteFile(file, id[:], 0o600))
	require.NoError(t, group.Add(t.Context(), neighbour.Public()))
	room := must(chat.Open(t.Context(), owner, group, &chat.Options{Title: "Original"}))
	must(room.Post(t.Context(), "hello"))
	return room
}

func writeMovedGroup(t *testing.T, r *privateRig) {
	ctx := t.Context()
	device := r.device("mover")
	owner := must(r.login(device))
	group := must(owner.NewGroup(ctx))
	writeChat(t, owner, group, "moved")
	require.NoError(t, owner.Close())

	destination := newRig(t, t.TempDir(), mesh.Config{Identity: identity(70)})
	destination.brep.Logs = true
	group = destination.client(device).Group(group.Owner(), group.ID())
	require.NoError(t, group.Move(ctx))
	former := must(r.login(client.Config{Identity: sponsor, Token: sponsorToken, Secondary: true}))
	must(group.AnnounceMove(ctx, former, "wss://new.example"))
	require.NoError(t, former.Close())
}

// writeJobs leaves letters for alice at the relay, and letters for bob in the phone's outbox.
func writeJobs(t *testing.T, r *privateRig, phone *client.Client) {
	ctx := t.Context()
	early := client.Deadline(written.Add(30 * time.Minute)) // before the tests open the stores
	distant := client.Deadline(written.Add(3 * time.Hour))
	key := client.IdempotencyKey("job 1")
	must(phone.Send(ctx, alice.Public(), client.Text("late"), early))
	must(phone.Send(ctx, alice.Public(), client.Text("in time"), distant))
	must(phone.Send(ctx, alice.Public(), client.Text("keyed"), key))
	greet(t, r, phone, bob)
	require.NoError(t, phone.Close())

	offline := r.device("phone")
	offline.StartOffline = true
	offline.Dial = func(context.Context) (transport.Conn, error) { return nil, net.ErrClosed }
	phone = must(r.login(offline))
	must(phone.Send(ctx, bob.Public(), client.Text("alone"), distant, client.NoWait()))
	must(phone.SendBatch(ctx, []client.Outgoing{
		{To: bob.Public(), Content: client.Text("plain")},
		{To: bob.Public(), Content: client.Text("late"), Options: []client.SendOption{early}},
		{To: bob.Public(), Content: client.Text("in time"), Options: []client.SendOption{distant}},
		{To: bob.Public(), Content: client.Text("keyed"), Options: []client.SendOption{key}},
	}))
}

// An ipv6Conn is a connection in memory that reports an IPv6 peer.
type ipv6Conn struct{ transport.Conn }

func (ipv6Conn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP("2001:db8:1:2::3")} }

// writeRecordNetwork uses a public relay, since a private one stores no sources.
func writeRecordNetwork(t *testing.T) {
	r := newServiceRig(t, "public")
	dial := func(context.Context) (transport.Conn, error) {
		near, far := pipe.New()
		r.server.Speak(r.brep).HandleConn(ipv6Conn{far})
		return near, nil
	}
	c := must(client.New(t.Context(), &client.Config{Identity: alice, Dial: dial}))
	defer c.Close()
	require.NoError(t, c.UpdateRecord(t.Context(), "kept", func([]byte) ([]byte, error) { return []byte("value"), nil }))
}
