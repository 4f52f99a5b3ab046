package compat

import (
	"archive/zip"
	"context"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport"
)

// TestWrite writes release.zip. tools/baseline runs it in a checkout of the release.
func TestWrite(t *testing.T) {
	out := must(os.Create("release.zip"))
	dir := t.TempDir()
	writeTransfers(t, dir) // builds the program, which needs the module's directory
	t.Chdir(dir)
	require.NoError(t, alice.Save("identity"))
	require.NoError(t, handshake.NewFileTrust("known_relays").Remember("wss://relay.example", relayID.Public()))
	require.NoError(t, jsonmsg.NewFilePins("pins").Remember("ann", crypto.X25519Key{9}))
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(written))
		r := newRig(t, "relay", mesh.Config{Identity: relayID, Admission: mesh.Open{}})
		synctest.Wait()
		other := newRig(t, t.TempDir(), mesh.Config{
			Identity: identity(5), Advertise: "wss://other.example", Peers: []mesh.Peer{must(mesh.ParsePeer("wss://relay.example"))},
			Dial: func(context.Context, string, *net.Dialer) (transport.Conn, error) { return r.server.Dial(r.brep), nil },
		})
		other.client(client.Config{Identity: identity(6)})
		time.Sleep(time.Minute)
		writeClients(t, r)
		require.NotContains(t, r.json(registerAlias("B"), `{"t":"send","to":"ben","ct":"for ben","id":"1"}`), "error")
		must(r.mailbox(alice).Store(t.Context(), bob.Public(), "b2xk"))
		_, _, err := r.mailbox(bob).Fetch(t.Context(), mailbox.FetchOptions{})
		require.NoError(t, err)
		must(r.mailbox(alice).Store(t.Context(), bob.Public(), "bmV3"))
		writeHosted(t, r)
		writeLater(t, r)
	})
	servePushes(t)
	writeFolder(t, "services", writeServiceStores)
	writeFolder(t, "devices", writeDeviceStores)
	writeFolder(t, "moves", writeMoveStores)
	writeFolder(t, "ends", writeEndStores)
	writeFolder(t, "pools", writePoolStores)
	writeFolder(t, "extended", extending(".", "members", "hosted"))
	writeFolder(t, "extended/services", extending("services", "file"))
	w := zip.NewWriter(out)
	require.NoError(t, w.AddFS(os.DirFS(".")))
	require.NoError(t, w.Close())
	require.NoError(t, out.Close())
}

// writeFolder runs write in a new folder, with a fake clock.
func writeFolder(t *testing.T, folder string, write func(*testing.T)) {
	require.NoError(t, os.Mkdir(folder, 0o700))
	t.Run(folder, func(t *testing.T) {
		t.Chdir(folder)
		synctest.Test(t, write)
	})
}

func acceptAll(context.Context, client.Invitation) bool { return true }

func writeClients(t *testing.T, r *rig) {
	ctx, state := t.Context(), openStore(t, "client").State()
	sender := client.Config{Identity: alice, Store: state}
	recipient := client.Config{
		Identity: bob, Store: state, AcceptGroup: acceptAll,
		Files: &client.FilePolicy{Accept: client.SaveTo(t.TempDir(), client.SaveLimits{Size: 100})},
	}
	a, b := r.client(sender), r.client(recipient)
	require.NoError(t, b.PublishCard(ctx))
	require.NoError(t, b.Block(ctx, blocked.Public()))
	require.NoError(t, a.SendFile(ctx, bob.Public(), transfer()))
	must(a.Send(ctx, identity(6).Public(), client.Text("across the mesh")))
	group := must(a.NewGroup(ctx))
	require.NoError(t, group.Add(ctx, bob.Public()))
	id := group.ID()
	require.NoError(t, os.WriteFile("group", id[:], 0o600))
	must(group.Topics(client.NamesBlinded).Publish(ctx, "door", []byte("open"), client.Retain()))
	time.Sleep(time.Minute)
	require.NoError(t, b.Close())
	synctest.Wait()

	// Put a consumed letter back, as if its acknowledgement had been lost.
	must(a.Send(ctx, bob.Public(), client.Text("seen")))
	var seen *inbox.Entry
	key := bob.Public()
	for e, err := range r.server.Inbox.Entries(ctx, inbox.Address{Realm: relay.RealmBrep, Name: string(key[:])}, 0) {
		seen = must(e, err)
	}
	b = r.client(recipient)
	require.Equal(t, []string{"seen"}, texts(b))
	require.NoError(t, b.Close())
	synctest.Wait()
	r.server.Inbox.Put(ctx, seen, inbox.Quota{}, func(res inbox.Result) { require.NoError(t, res.Err) })

	must(a.Send(ctx, bob.Public(), client.Text("stored")))
	must(a.Send(ctx, bob.Public(), client.Text(longText)))
	require.NoError(t, a.Close())

	sender.StartOffline = true
	sender.Dial = func(context.Context) (transport.Conn, error) { return nil, net.ErrClosed }
	a = must(client.New(ctx, &sender))
	must(a.Send(ctx, bob.Public(), client.Text("outbox"), client.NoWait()))
	require.NoError(t, a.Close())
}
