//go:build long || medium

package compat

// These tests read what testdata/moves_test.go wrote.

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
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// withMoves runs a test for the store and for the backup of each release. The field link is nil.
func withMoves(t *testing.T, test func(*testing.T, *devices)) {
	eachStore(t, WithMoves, "moves", func(ctx context.Context, t *testing.T, dir string, pushes <-chan []byte) {
		test(t, &devices{privateRig: newPrivateRig(t, dir), ctx: ctx, pushes: pushes})
	})
}

// savedGroup returns the sponsor's group whose ID is in a file.
func savedGroup(c *client.Client, file string) *client.Group {
	return c.Group(sponsor.Public(), crypto.GroupID(must(os.ReadFile(file))))
}

// savedChat opens the chat of a savedGroup, and checks its first message.
func (d *devices) savedChat(c *client.Client, file string) *chat.Chat {
	room := must(chat.Open(d.ctx, c, savedGroup(c, file), nil))
	messages := must(room.Latest(d.ctx, 10)).Messages()
	require.NotEmpty(d.t, messages)
	assert.Equal(d.t, "hello", messages[0].Text)
	return room
}

func TestReleasedMove(t *testing.T) {
	withMoves(t, func(t *testing.T, d *devices) {
		room := d.savedChat(d.newDevice(neighbour, neighbourToken), "moved")
		_, err := room.Post(d.ctx, "at the former relay")
		var moved *client.MovedError
		require.ErrorAs(t, err, &moved)
		assert.Equal(t, &client.MovedError{URL: "wss://new.example", RelayKey: identity(70).Public()}, moved)

		owner := must(d.login(d.device("mover")))
		require.NoError(t, savedGroup(owner, "moved").Move(d.ctx))
		_, err = room.Post(d.ctx, "after the move back")
		assert.NoError(t, err)
	})
}

func TestReleasedReadOnlyGroup(t *testing.T) {
	withMoves(t, func(t *testing.T, d *devices) {
		room := d.savedChat(d.newDevice(neighbour, neighbourToken), "read-only")
		assert.Equal(t, chat.Title{Text: "Renamed", Serial: written.Unix(), ByOwner: true}, room.Title())
		_, err := room.Post(d.ctx, "as a reader")
		assert.ErrorIs(t, err, client.ErrReadOnly)

		owner := must(d.login(d.device("phone")))
		require.NoError(t, savedGroup(owner, "read-only").SetAdmins(d.ctx, neighbour.Public()))
		_, err = room.Post(d.ctx, "as an admin")
		assert.NoError(t, err)
	})
}

// jobs consumes the letters for an identity, and returns their texts with any deadlines.
func (d *devices) jobs(who *crypto.Identity) (all []string) {
	ctx, cancel := context.WithTimeout(d.ctx, time.Second)
	defer cancel()
	for l, err := range d.newDevice(who, neighbourToken).Messages(ctx) {
		if err != nil {
			break
		}
		text := l.Text()
		if !l.Deadline.IsZero() {
			text += " by " + l.Deadline.Sub(written).String()
		}
		all = append(all, text)
	}
	return all
}

func TestReleasedJobsInInbox(t *testing.T) {
	withMoves(t, func(t *testing.T, d *devices) {
		sender := d.newDevice(sponsor, sponsorToken)
		must(sender.Send(d.ctx, alice.Public(), client.Text("repeat"), client.IdempotencyKey("job 1")))
		assert.Equal(t, []string{"in time by 3h0m0s", "keyed"}, d.jobs(alice), "without the late letter and the repeat")
	})
}

func TestReleasedJobsInOutbox(t *testing.T) {
	withMoves(t, func(t *testing.T, d *devices) {
		results := make(chan error, 16)
		cfg := d.device("phone")
		cfg.Dial = d.node.Dialer("brep")
		cfg.Logger = d.logger
		cfg.Trace = &client.Trace{Settled: func(_ crypto.PublicKey, _ client.Receipt, err error) { results <- err }}
		for range 2 { // the second client must find nothing left to send
			phone := must(client.New(d.ctx, &cfg))
			time.Sleep(time.Minute)
			require.NoError(t, phone.Close())
		}
		require.Len(t, results, 5)
		var failures error
		for range len(results) {
			failures = errors.Join(failures, <-results)
		}
		assert.ErrorIs(t, failures, client.ErrDeadline, "the sender gives up the late letter")
		assert.Equal(t, []string{"alone by 3h0m0s", "plain", "in time by 3h0m0s", "keyed"}, d.jobs(bob))
	})
}

func TestReleasedUploaders(t *testing.T) {
	withMoves(t, func(t *testing.T, d *devices) {
		filter := admin.UploadFilter{Uploader: neighbour.Public()}
		uploads := must(d.node.Admin().Uploads(d.ctx, filter, 0)).Uploads
		require.Len(t, uploads, 1)
		assert.WithinDuration(t, written, uploads[0].Time, time.Second)

		c := d.newDevice(sponsor, sponsorToken)
		ref := must(files.ParseRef(string(must(os.ReadFile("file")))))
		f := must(files.Open(d.ctx, c, ref))
		defer f.Close()
		assert.Equal(t, "uploaded", string(must(io.ReadAll(f))))
		must(d.node.Admin().EraseUploads(d.ctx, filter))
		_, err := files.Open(d.ctx, c, ref)
		assert.ErrorIs(t, err, files.ErrNotFound)
	})
}

func TestReleasedSilencedDevice(t *testing.T) {
	withMoves(t, func(t *testing.T, d *devices) {
		sender := d.newDevice(neighbour, neighbourToken)
		must(sender.Send(d.ctx, sponsor.Public(), client.Text("to the phone")))
		expectPushes(t, d.pushes, 1)

		laptop := must(d.login(d.device("laptop"))) // this ends its silence
		assert.Equal(t, []string{"to the phone"}, texts(laptop))
		require.NoError(t, laptop.Close())
		must(sender.Send(d.ctx, sponsor.Public(), client.Text("to both devices")))
		expectPushes(t, d.pushes, 2)
	})
}

func TestReleasedFetchesFiles(t *testing.T) {
	withMoves(t, func(t *testing.T, d *devices) {
		conn := must(d.node.Dialer("brep")(d.ctx))
		login := &brepclient.ClientOptions{Identity: sponsor, Token: sponsorToken}
		answer := ask(t, conn, login, []byte(`{"t":"get_card","key":"`+neighbour.Public().String()+`"}`))
		assert.Contains(t, string(answer), `"fetches_files":true`)
	})
}

func TestReleasedNetworkAndTimeOfRecords(t *testing.T) {
	for _, commit := range WithMoves {
		dir := unpackFolder(t, commit, "moves/public")
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(written) + time.Hour)
			r := newServiceRig(t, dir)
			c := r.client(client.Config{Identity: alice})
			assert.Equal(t, "value", string(must(c.ReadRecord(t.Context(), "kept"))), commit)

			operator := admin.New(admin.Config{Server: r.server, Identity: relayID})
			filter := admin.RecordFilter{Source: "source:2001:db8:1::/48", Since: written.Add(time.Minute)}
			assert.Zero(t, must(operator.EraseRecords(t.Context(), filter)), commit)
			filter.Since = written
			assert.Equal(t, 1, must(operator.EraseRecords(t.Context(), filter)), commit)
		})
	}
}

func TestReleasedTimeOfStore(t *testing.T) {
	eachStore(t, WithMoves, "moves", func(_ context.Context, t *testing.T, dir string, _ <-chan []byte) {
		time.Sleep(48 * time.Hour)
		var log bytes.Buffer
		db := must(disk.Open(dir, &disk.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}))
		require.NoError(t, db.Close())
		assert.Contains(t, log.String(), "the clock is over a day ahead")
	})
}
