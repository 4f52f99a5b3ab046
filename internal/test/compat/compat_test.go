//go:build long || medium

package compat

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
)

// unpack changes to a directory with a copy of what testdata/write_test.go wrote in a release.
func unpack(t *testing.T, commit string) {
	t.Chdir(Unpack(t, commit))
}

func TestReleasedData(t *testing.T) {
	for _, commit := range Commits {
		t.Run(commit, func(t *testing.T) {
			unpack(t, commit)
			checkKeyFiles(t)
			checkStores(t, "relay", commit)
		})
	}
}

func TestReleasedBackups(t *testing.T) {
	testenv.Long(t)
	for _, commit := range Commits[1:] {
		t.Run(commit, func(t *testing.T) {
			unpack(t, commit)
			require.NoError(t, os.Chmod("backup/identity", 0o600))
			assert.Equal(t, relayID.Public(), must(crypto.LoadIdentity("backup/identity")).Public())
			checkStores(t, "backup/store", commit)
		})
	}
}

func checkKeyFiles(t *testing.T) {
	require.NoError(t, os.Chmod("identity", 0o600))
	assert.Equal(t, alice.Public(), must(crypto.LoadIdentity("identity")).Public())
	key, _, err := handshake.NewFileTrust("known_relays").Lookup("wss://relay.example")
	assert.Equal(t, relayID.Public(), must(key, err))
	pin, _, err := jsonmsg.NewFilePins("pins").Lookup("ann")
	assert.Equal(t, crypto.X25519Key{9}, must(pin, err))
}

func checkStores(t *testing.T, dir, commit string) {
	// The fake clock keeps the fixtures from expiring.
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(written) + time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r := newRig(t, dir, mesh.Config{Identity: relayID, Admission: mesh.Open{}})
		synctest.Wait()
		assert.Equal(t, 1, r.mesh.Stats().Relays)
		if commit == First {
			assert.EqualValues(t, 5, r.server.Stats().Found)
		} else {
			assert.EqualValues(t, 7, r.server.Stats().Found)
			checkBans(t, r)
			checkStoredFile(t, r)
		}
		assert.Contains(t, r.json(registerAlias("C")), "alias bound to a different key")
		assert.Contains(t, r.json(`{"t":"register","addr":"ben"}`), "for ben")
		blobs, _, err := r.mailbox(bob).Fetch(ctx, mailbox.FetchOptions{})
		require.Len(t, must(blobs, err), 1)
		assert.Equal(t, "bmV3", blobs[0].Blob)
		checkClients(ctx, t, r)
	})
}

func checkBans(t *testing.T, r *rig) {
	bans := must(r.server.Bans())
	for i := range bans {
		assert.WithinDuration(t, written, bans[i].Since, time.Hour)
		bans[i].Since = time.Time{}
	}
	assert.ElementsMatch(t, []relay.Ban{
		{Address: relay.KeyAddress(identity(7).Public())}, {Source: bannedNetwork, Until: written.AddDate(1, 0, 0)},
	}, bans)
}

func checkStoredFile(t *testing.T, r *rig) {
	r.client(client.Config{Identity: identity(9), Files: &client.FilePolicy{Accept: client.SaveTo("files", client.SaveLimits{})}})
	time.Sleep(time.Second)
	assert.Equal(t, must(io.ReadAll(largeFile().Content.(io.Reader))), must(os.ReadFile("files/large.txt")))
}

func checkClients(ctx context.Context, t *testing.T, r *rig) {
	// After pairing, Send gets as far as the block only if the relay still has the card.
	stranger := r.client(client.Config{Identity: blocked})
	require.NoError(t, stranger.Pair(ctx, crypto.Pairing{Key: bob.Public(), Host: "relay.example", Card: 1}))
	_, err := stranger.Send(ctx, bob.Public(), client.Text("blocked"))
	assert.ErrorContains(t, err, "denied")

	state := openStore(t, "client").State()
	a := r.client(client.Config{Identity: alice, Store: state})
	b := r.client(client.Config{Identity: bob, Store: state, Files: &client.FilePolicy{
		Accept: func(context.Context, client.FileOffer) (string, error) { return "", errors.New("offered again") },
	}})
	assert.Equal(t, []string{"stored", longText, "outbox"}, texts(b), "without the letter that was seen")
	assert.NoError(t, a.SendFile(ctx, bob.Public(), transfer()), "the transfer is known to be complete")

	id := crypto.GroupID(must(os.ReadFile("group")))
	assert.Contains(t, a.Group(alice.Public(), id).Members(), bob.Public())
	sub := must(b.Group(alice.Public(), id).Topics(client.NamesBlinded).Subscribe(ctx, "door"))
	for p, err := range sub.Messages(ctx) {
		assert.Equal(t, "open", string(must(p, err).Data))
		break
	}

	// The group gets a roster, and its owner still knows what it has retained.
	assert.Equal(t, []crypto.PublicKey{bob.Public()}, b.Group(alice.Public(), id).Members())
	require.NoError(t, a.Group(alice.Public(), id).Remove(ctx))
	for p, err := range sub.Messages(ctx) {
		assert.Equal(t, alice.Public(), must(p, err).From)
		assert.Empty(t, p.Data)
		break
	}
}

func TestNewerStoreIsKept(t *testing.T) {
	unpack(t, First)
	newer := bytes.Replace(must(os.ReadFile("relay/STORE")), []byte("version 1"), []byte("version 99"), 1)
	require.NoError(t, os.WriteFile("relay/STORE", newer, 0o600))
	_, err := disk.Open("relay", &disk.Options{Quarantine: true})
	assert.ErrorContains(t, err, "version 99")
	assert.Equal(t, newer, must(os.ReadFile("relay/STORE")))
	assert.DirExists(t, "relay/db")
}

func TestNewerRetainedValueIsKept(t *testing.T) {
	state, newer := inbox.NewMemoryState(nil), bytes.Repeat([]byte{99}, 200)
	require.NoError(t, state.Put(t.Context(), "retained", "\x05door", newer))
	var log bytes.Buffer
	s := &relay.Server{State: state, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	require.NoError(t, s.Close())
	assert.Contains(t, log.String(), "retained values: some were left out")
	value, _, err := state.Get(t.Context(), "retained", "\x05door")
	assert.Equal(t, newer, must(value, err))
}
