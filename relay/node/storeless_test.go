package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
)

// inEachRole runs a test for each way in which a client without a Store can start.
func inEachRole(t *testing.T, test func(*testing.T, *home, func(*client.Config))) {
	for name, role := range map[string]func(*client.Config){
		"standby":   func(*client.Config) {},
		"offline":   func(c *client.Config) { c.StartOffline = true },
		"secondary": func(c *client.Config) { c.Standby, c.Secondary = false, true },
	} {
		t.Run(name, func(t *testing.T) {
			inHome(t, func(t *testing.T, h *home) { test(t, h, role) })
		})
	}
}

func TestReplicaUsesItsGroupAtOnce(t *testing.T) {
	inEachRole(t, func(t *testing.T, h *home, role func(*client.Config)) {
		ctx := testContext(t)
		replica := func() *client.Group {
			return h.mustConnect(h.annID, annsToken, role).Group(h.group.Owner(), h.group.ID())
		}
		subscription, err := replica().Topics(client.NamesBlinded).Subscribe(ctx, "news")
		require.NoError(t, err)
		_, err = replica().Topics(client.NamesBlinded).Publish(ctx, "news", []byte("first"), client.NoWait())
		require.NoError(t, err)
		for p, err := range subscription.Messages(ctx) {
			require.NoError(t, err)
			require.Equal(t, "first", string(p.Data))
			break
		}
		require.NoError(t, replica().Add(ctx, testenv.Identity(t).Public()))
		require.ErrorContains(t, replica().Leave(ctx), "has other members")
	})
}

func TestReplicaListsItsGroupsAtOnce(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		require.Len(t, h.mustConnect(h.annID, annsToken).Groups(), 1)
	})
}

func TestReplicaDoesNotBringBackAGroupThatHasEnded(t *testing.T) {
	inEachRole(t, func(t *testing.T, h *home, role func(*client.Config)) {
		require.NoError(t, h.group.Leave(t.Context()))
		g := h.mustConnect(h.annID, annsToken, role).Group(h.group.Owner(), h.group.ID())
		_, err := g.Topics(client.NamesClear).Publish(testContext(t), "news", []byte("first"))
		require.ErrorIs(t, err, client.ErrNoGroupKey)
	})
}

func TestMemberStartsWithALinkThatHasEnded(t *testing.T) {
	testenv.Medium(t)
	inEachRole(t, func(t *testing.T, h *home, role func(*client.Config)) {
		id, link := testenv.Identity(t), h.link(h.group, client.LinkOptions{Lifetime: time.Minute})
		bot, _ := h.joinAs(id, link)
		restart := func() {
			t.Helper()
			require.NoError(t, bot.Close())
			synctest.Wait()
			bot = h.mustConnect(id, link.Pass(), role)
			g, err := h.ask(bot, link).Wait(testContext(t))
			require.NoError(t, err)
			require.NoError(t, g.Err())
		}
		restart() // the link is used up
		require.NoError(t, h.group.RevokeLink(t.Context(), link.ID))
		restart()
		require.NoError(t, h.ann.Close())
		time.Sleep(2 * time.Minute)
		restart()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := h.mustConnect(testenv.Identity(t), bobsToken, role).JoinGroup(ctx, link, "stranger")
		require.ErrorIs(t, err, client.ErrLinkExpired)
	})
}
