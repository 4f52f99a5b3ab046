//go:build long || medium

package compat

import (
	"context"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// devices is a private relay and its clients, with what testdata/devices_test.go wrote.
type devices struct {
	*privateRig
	ctx    context.Context
	pushes <-chan []byte
	link   *client.Link // has one use left
}

// withDevices runs a test for the store and for the backup of each release.
func withDevices(t *testing.T, test func(*testing.T, *devices)) {
	eachStore(t, WithDevices, "devices", func(ctx context.Context, t *testing.T, dir string, pushes <-chan []byte) {
		test(t, &devices{
			privateRig: newPrivateRig(t, dir),
			ctx:        ctx,
			pushes:     pushes,
			link:       must(client.ParseLink(string(must(os.ReadFile("link"))))),
		})
	})
}

// newDevice returns a client without a store, which knows only what the relay has kept.
func (d *devices) newDevice(who *crypto.Identity, token string) *client.Client {
	acceptAll := func(context.Context, client.Invitation) bool { return true }
	c := must(d.login(client.Config{Identity: who, Token: token, AcceptGroup: acceptAll}))
	require.NoError(d.t, c.SyncGroups(d.ctx))
	return c
}

func (d *devices) group(c *client.Client) *client.Group { return c.Group(d.link.Owner, d.link.Group) }

func (d *devices) chat(c *client.Client) *chat.Chat {
	return must(chat.Open(d.ctx, c, d.group(c), nil))
}

// checkChat reads the messages that the release has posted, and returns the last, which has a file.
func (d *devices) checkChat(c *client.Client) chat.Message {
	var messages []chat.Message
	for m, err := range d.chat(c).Read(d.ctx, history.Cursor{}) {
		require.NoError(d.t, err)
		if !m.IsIntroduction() {
			messages = append(messages, m)
		}
		if m.File != nil {
			break
		}
	}
	require.Len(d.t, messages, 2)
	assert.Equal(d.t, "Sponsor", messages[0].Name)
	assert.Equal(d.t, "hello", messages[0].Text)
	assert.Equal(d.t, "a.txt", messages[1].File.Name)
	return messages[1]
}

func (d *devices) checkRecords(c *client.Client) {
	assert.Equal(d.t, "value", string(must(c.ReadRecord(d.ctx, "kept"))))
	assert.Empty(d.t, must(c.ReadRecord(d.ctx, "deleted")))

	accepted := must(c.AcceptedGroups(d.ctx))
	require.Len(d.t, accepted, 1)
	assert.Equal(d.t, "home", accepted[0].Alias)

	links := must(d.group(c).Links(d.ctx))
	require.Len(d.t, links, 2)
	assert.Equal(d.t, d.link.URL(), links[0].Link.URL())
	assert.Len(d.t, links[0].Admitted, 2)
}

// revokeSponsorToken removes the sponsor's token from the relay's list.
func (d *devices) revokeSponsorToken() {
	require.NoError(d.t, os.WriteFile("tokens", []byte(neighbourToken+"\n"), 0o600))
	require.NoError(d.t, d.node.Reload())
}

func TestReleasedRecords(t *testing.T) {
	withDevices(t, func(t *testing.T, d *devices) {
		d.checkRecords(d.newDevice(sponsor, sponsorToken))
	})
}

func TestReleasedSharedClientStore(t *testing.T) {
	withDevices(t, func(t *testing.T, d *devices) {
		d.privateRig = newPrivateRig(t, "empty") // so that everything comes from the client's store
		laptop := must(d.login(d.device("laptop")))
		assert.Contains(t, d.group(laptop).Members(), guest.Public())
		d.checkRecords(laptop)
		assert.ElementsMatch(t, []string{"first process", "second process"}, texts(d.newDevice(alice, neighbourToken)))
	})
}

func TestReleasedLastingCards(t *testing.T) {
	testenv.Long(t)
	withDevices(t, func(t *testing.T, d *devices) {
		// Each reader has only its identity, and no other member is online to give it a key.
		readAlone := func(who *crypto.Identity, token string) {
			c := d.newDevice(who, token)
			d.checkChat(c)
			require.NoError(t, c.Close())
		}
		readAlone(guest, "")

		// The phone has stored the guest's card for the new epoch, and gets the neighbour's from the relay.
		phone := must(d.login(d.device("phone")))
		require.NoError(t, d.group(phone).Remove(d.ctx, promoted.Public()))
		require.NoError(t, d.group(phone).Add(d.ctx, neighbour.Public()))
		require.NoError(t, phone.Close())
		readAlone(guest, "")
		readAlone(neighbour, neighbourToken)
	})
}

func TestReleasedGuests(t *testing.T) {
	withDevices(t, func(t *testing.T, d *devices) {
		isPromoted := make(map[crypto.PublicKey]bool)
		for _, g := range must(d.node.Admin().Guests(d.ctx)) {
			assert.Equal(t, sponsor.Public(), g.Inviter)
			assert.WithinDuration(t, written, g.Since, 10*time.Minute)
			isPromoted[g.Key] = g.Promoted
		}
		assert.Equal(t, map[crypto.PublicKey]bool{guest.Public(): false, promoted.Public(): true}, isPromoted)
		conn := must(d.node.Dialer("brep")(d.ctx))
		hasLeft := make(map[crypto.PublicKey]bool)
		for _, row := range listGroups(t, conn, guest) {
			hasLeft[row.Owner] = row.Left
		}
		assert.Equal(t, map[crypto.PublicKey]bool{sponsor.Public(): false, neighbour.Public(): true}, hasLeft)

		d.revokeSponsorToken()
		_, err := d.login(client.Config{Identity: guest})
		assert.ErrorAs(t, err, new(*brepconn.RelayError))
		d.checkChat(d.newDevice(promoted, ""))
	})
}

func TestReleasedPasses(t *testing.T) {
	testenv.Long(t)
	withDevices(t, func(t *testing.T, d *devices) {
		// Both log in before the sponsor, who would register the passes again.
		newcomer := must(d.login(client.Config{Identity: identity(60), Token: d.link.Pass()}))
		require.NoError(t, must(d.login(client.Config{Identity: applicant})).Close())

		phone := must(d.login(d.device("phone")))
		must(must(newcomer.JoinGroup(d.ctx, d.link, "New")).Wait(d.ctx))
		d.checkChat(newcomer)
		require.NoError(t, d.group(phone).Approve(d.ctx, applicant.Public()))
		d.checkChat(d.newDevice(applicant, ""))
	})
}

func TestReleasedPushesOfDevices(t *testing.T) {
	testenv.Long(t)
	withDevices(t, func(t *testing.T, d *devices) {
		must(d.newDevice(promoted, "").Send(d.ctx, sponsor.Public(), client.Text("muted")))
		expectPushes(t, d.pushes, 0)
		room := d.chat(d.newDevice(guest, ""))
		must(room.Post(d.ctx, "to both devices"))
		expectPushes(t, d.pushes, 2)

		// The phone still knows which subscription is its own.
		phone := must(d.login(d.device("phone")))
		require.NoError(t, push.Unsubscribe(d.ctx, phone))
		require.NoError(t, phone.Close())
		sender := d.newDevice(neighbour, neighbourToken)
		must(sender.Send(d.ctx, sponsor.Public(), client.Text("to the laptop")))
		expectPushes(t, d.pushes, 1)

		d.revokeSponsorToken()
		must(sender.Send(d.ctx, sponsor.Public(), client.Text("to neither")))
		expectPushes(t, d.pushes, 0)
	})
}

func TestReleasedFilesInState(t *testing.T) {
	withDevices(t, func(t *testing.T, d *devices) {
		content := func(f *files.File, err error) string {
			require.NoError(t, err)
			defer f.Close()
			return string(must(io.ReadAll(f)))
		}
		web := &http.Client{Transport: handlerTransport{d.node.Handler()}}
		linked := must(files.ParseRef(string(must(os.ReadFile("file")))))
		assert.Equal(t, "linked", content(files.OpenPublic(d.ctx, web, "ws://127.0.0.1", linked)))

		c := d.newDevice(sponsor, sponsorToken)
		message := d.checkChat(c)
		attached := must(files.ParseRef(message.File.Ref))
		assert.Equal(t, "attached", content(files.Open(d.ctx, c, attached)))
		require.NoError(t, d.chat(c).Delete(d.ctx, message))
		_, err := files.Open(d.ctx, c, attached)
		assert.ErrorIs(t, err, files.ErrNotFound, "the message has the token that erases its file")
	})
}
