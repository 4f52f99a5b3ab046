//go:build long || medium

package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport/ws"
)

// smallDisk returns a directory on a file system of 6 MiB.
func smallDisk(t *testing.T) string {
	if race.Enabled {
		t.Skip("too slow with the race detector")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=6m"); err != nil {
		t.Skipf("needs the right to mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

func TestDiskFillsDuringTransfer(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir := smallDisk(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.dir = dir
		bob.net.Set(relaytest.Faults{Bandwidth: 1 << 20}, relaytest.Faults{Bandwidth: 1 << 20})
		path, data := large(t, 5<<20)
		other := filepath.Join(dir, "other")
		fill := func() {
			time.Sleep(time.Second)
			require.NoError(t, os.WriteFile(other, data[:3<<20], 0o600))
		}

		recv, send := bob.start("", "recv", "--idle=10s"), ann.start("", "send", bob.address, path)
		fill()
		assert.Contains(t, send.exits(cli.ExitFailed).errOut, "the recipient's disk is full")
		got := recv.exits(cli.ExitFailed).errOut
		assert.Contains(t, got, "no space left on the disk of "+dir)
		assert.NotContains(t, got, "relay")
		assert.Equal(t, []string{"other"}, bob.files())

		for _, discard := range []bool{true, false} { // now the sender has left
			require.NoError(t, os.Remove(other))
			ann.succeeds("send", bob.address, path)
			recv = bob.start("", "recv")
			fill()
			assert.Contains(t, recv.exits(cli.ExitFailed).errOut, "stays at the relay: no space left")
			if discard {
				bob.succeeds("recv", "--discard")
				assert.Equal(t, []string{"other"}, bob.files())
				assert.Equal(t, result{}, bob.succeeds("recv"))
			}
		}
		recv = bob.start("", "recv", "--follow")
		time.Sleep(20 * time.Second)
		require.NoError(t, os.Remove(other))
		time.Sleep(20 * time.Second)
		recv.wants(&recv.errOut, "(?s)free some space there, and it will be fetched.*logging in again to fetch")
		assert.Equal(t, []string{"film.mp4"}, bob.files())
		bob.has("film.mp4", data)
	})
}

func TestFullTemporaryDirectory(t *testing.T) {
	home(t)
	path, _ := large(t, 7<<20)
	_, to := person(t)
	t.Setenv("TMPDIR", smallDisk(t))
	got := sotto(t, "send", to, filepath.Dir(path))
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Regexp(t, "no space left on device; free some space there, or set TMPDIR to a directory on a larger disk\n$", got.errOut)
}

func TestRelayOnDiskFilledByAnotherProgram(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	dir := smallDisk(t)
	other := filepath.Join(dir, "other")
	run := func() *running { return runRelay(t, "--data", filepath.Join(dir, "data"), "--contacts", "open") }
	bobFile, bob := person(t)
	cat := newVisitor(t, "")
	r := run()
	send := func(text string) result { return sotto(t, "send", "--relay", r.url, "-m", text, bob) }
	recv := func() string { return sotto(t, "recv", "--relay", r.url, "--identity", bobFile, idle).out }
	require.Zero(t, send("stored before").code)
	_, err := cat.mailbox(t, r.url, mailbox.ClientOptions{}).Store(t.Context(), cat.Public(), "blob")
	require.NoError(t, err)

	require.ErrorIs(t, os.WriteFile(other, make([]byte, 7<<20), 0o600), syscall.ENOSPC)
	require.Zero(t, r.end())
	assert.NotContains(t, r.errOut.String(), "has failed")
	r = run()
	assert.Contains(t, send("refused").errOut, "the relay has no storage left")
	assert.Contains(t, r.errOut.String(), "the disk is full")
	assert.Contains(t, recv(), "stored before")
	box := cat.mailbox(t, r.url, mailbox.ClientOptions{BackoffMin: time.Hour, BackoffMax: time.Hour})
	ctx, cancel := context.WithTimeout(t.Context(), wait) // so a request that has to be repeated fails
	defer cancel()
	letters, _, err := box.Fetch(ctx, mailbox.FetchOptions{Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, letters, 1)
	assert.NoError(t, box.Ack(ctx, letters[0].ID))

	require.NoError(t, os.Remove(other))
	r.wants(&r.errOut, "there is space on the disk again")
	require.Zero(t, send("stored after").code)
	require.Zero(t, r.end())
	r = run()
	assert.Regexp(t, `^[^\n]*: stored after\n$`, recv())
}

func TestMemberIsRemovedOnAFullDisk(t *testing.T) {
	testenv.Long(t)
	for _, filler := range []string{"messages", "another program"} {
		t.Run(filler, func(t *testing.T) {
			t.Parallel()
			dir := smallDisk(t)
			r := runRelay(t, "--data", filepath.Join(dir, "data"), "--contacts", "open", "--limits", "off", "--limit", "brep-inbox-per-sender=5000")
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			connect := func(id *crypto.Identity) *client.Client {
				c, err := client.New(ctx, &client.Config{Identity: id, Dial: ws.Dialer(r.url, nil), Logger: slog.New(slog.DiscardHandler)})
				require.NoError(t, err)
				t.Cleanup(func() { _ = c.Close() })
				return c
			}
			ann, bob, offline := connect(testenv.Identity(t)), testenv.Identity(t), testenv.Identity(t).Public()
			group, err := ann.NewGroup(ctx)
			require.NoError(t, err)
			chat, err := history.Open(ctx, group, "chat", nil)
			require.NoError(t, err)
			require.NoError(t, group.Add(ctx, bob.Public(), offline))
			require.NoError(t, chat.Append(ctx, []byte("hello")))
			bobsChat, err := history.Open(ctx, connect(bob).Group(group.Owner(), group.ID()), "chat", nil)
			require.NoError(t, err)

			if filler == "another program" {
				require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "other"), make([]byte, 7<<20), 0o600), syscall.ENOSPC)
				time.Sleep(200 * time.Millisecond) // the store caches the free space for 100 ms
			}
			for _, size := range []int{32 << 10, 1 << 10} {
				for err = nil; err == nil; {
					_, err = ann.Send(ctx, offline, client.Raw(make([]byte, size)))
				}
				require.ErrorContains(t, err, "storage-full")
			}
			if filler == "another program" {
				_, found := doctor(t, r.url)
				assert.Equal(t, "FAIL", found["logs"].Status)
				assert.Equal(t, "FAIL", found["files"].Status)
			}

			require.NoError(t, group.Remove(ctx, bob.Public()))
			assert.Equal(t, []crypto.PublicKey{offline}, group.Members())
			for _, err = range bobsChat.Read(ctx, history.Cursor{}) {
			}
			assert.ErrorIs(t, err, client.ErrRemoved)

			if os.Remove(filepath.Join(dir, "other")) == nil {
				// The store recovers within seconds, when its pending writes are tried again.
				err = chat.Append(ctx, []byte("again"))
				for freed := time.Now(); errors.Is(err, client.ErrQuota) && time.Since(freed) < 10*time.Second; {
					time.Sleep(100 * time.Millisecond)
					err = chat.Append(ctx, []byte("again"))
				}
				require.NoError(t, err)
				r.wants(&r.errOut, "no longer full")
			}
		})
	}
}

func TestIdentityOnAReadOnlyMount(t *testing.T) {
	home(t)
	dir := smallDisk(t)
	_, bob, _ := teamOfTwo(t)
	file := filepath.Join(dir, "identity")
	require.NoError(t, os.WriteFile(file, []byte(bob.identityText()), 0o600))
	require.NoError(t, os.Chmod(file, 0o444))
	bob.env["SOTTO_IDENTITY"] = file
	assert.Contains(t, bob.exits(cli.ExitFailed, "id").errOut, "chmod 600")

	require.NoError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	_, err := crypto.LoadIdentity(file)
	require.Error(t, err)
	relay := runRelay(t, "--identity", file)
	outputs := []string{err.Error(), relay.errOut.String(), bob.runs("id").errOut, bob.runs("post team -m hi").errOut}
	for _, advice := range outputs {
		assert.Contains(t, advice, "mounted read-only")
		assert.NotContains(t, advice, "chmod")
	}
}
