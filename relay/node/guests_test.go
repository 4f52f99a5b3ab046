package node

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	annsToken = "Qm7vXk2pLr9sTz4wNc8dHf3jYb6gUa5e"
	bobsToken = "Zt3nWq8yKd5mRv2xJh7cFs4bLp9gEu6a"
)

// A home is a private relay that admits guests, with the group of a user who has annsToken.
type home struct {
	t      *testing.T
	config Config
	tokens string // the path of the file
	keys   string
	node   *Node
	log    logBuffer

	annID *crypto.Identity
	ann   *client.Client
	group *client.Group
}

func newHome(t *testing.T, adjust ...func(*Config)) *home {
	dir := t.TempDir()
	h := &home{t: t, tokens: filepath.Join(dir, "tokens"), keys: filepath.Join(dir, "keys"), annID: testenv.Identity(t)}
	h.write(h.tokens, annsToken, bobsToken)
	h.write(h.keys)
	members, err := access.Open(access.Config{TokenFile: h.tokens, KeyFile: h.keys, Logger: quiet})
	require.NoError(t, err)
	h.config = Config{Identity: testenv.Identity(t), Access: members, Guests: true}
	for _, f := range adjust {
		f(&h.config)
	}
	h.node = start(t, h.config)
	h.ann = h.mustConnect(h.annID, annsToken)
	h.group = h.createGroup(h.ann)
	return h
}

func inHome(t *testing.T, test func(*testing.T, *home), adjust ...func(*Config)) {
	synctest.Test(t, func(t *testing.T) { test(t, newHome(t, adjust...)) })
}

func (h *home) write(path string, lines ...string) {
	require.NoError(h.t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
}

func (h *home) connectTo(n *Node, id *crypto.Identity, token string, adjust ...func(*client.Config)) (*client.Client, error) {
	config := &client.Config{Identity: id, Dial: n.Dialer("brep"), Token: token, Logger: h.log.logger(), Standby: true}
	for _, f := range adjust {
		f(config)
	}
	c, err := client.New(testContext(h.t), config)
	if err == nil {
		h.t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

func (h *home) mustConnect(id *crypto.Identity, token string, adjust ...func(*client.Config)) *client.Client {
	h.t.Helper()
	c, err := h.connectTo(h.node, id, token, adjust...)
	require.NoError(h.t, err)
	return c
}

// refusal returns the reason for which the relay refuses a login.
func (h *home) refusal(id *crypto.Identity, token string) string {
	h.t.Helper()
	_, err := h.connectTo(h.node, id, token)
	var refused *brepconn.RelayError
	require.ErrorAs(h.t, err, &refused)
	require.True(h.t, refused.Final())
	return refused.Reason
}

func (h *home) createGroup(owner *client.Client) *client.Group {
	g, err := owner.NewGroup(h.t.Context())
	require.NoError(h.t, err)
	_, err = history.Open(h.t.Context(), g, "chat", nil)
	require.NoError(h.t, err)
	return g
}

func (h *home) link(g *client.Group, o client.LinkOptions) *client.Link {
	link, err := g.NewLink(h.t.Context(), o)
	require.NoError(h.t, err)
	return link
}

func (h *home) ask(c *client.Client, link *client.Link) *client.PendingJoin {
	h.t.Helper()
	join, err := c.JoinGroup(testContext(h.t), link, "newcomer")
	require.NoError(h.t, err)
	return join
}

// joinAs lets an identity join with nothing but a link.
func (h *home) joinAs(id *crypto.Identity, link *client.Link) (*client.Client, *client.Group) {
	h.t.Helper()
	c := h.mustConnect(id, link.Pass())
	g, err := h.ask(c, link).Wait(testContext(h.t))
	require.NoError(h.t, err)
	synctest.Wait()
	return c, g
}

// guest returns a new guest of Ann's, and a client of it without a token.
func (h *home) guest() (*crypto.Identity, *client.Client) {
	h.t.Helper()
	id := testenv.Identity(h.t)
	c, _ := h.joinAs(id, h.link(h.group, client.LinkOptions{}))
	require.NoError(h.t, c.Close())
	return id, h.mustConnect(id, "")
}

func (h *home) guests() []admin.Guest {
	guests, err := h.node.Admin().Guests(h.t.Context())
	require.NoError(h.t, err)
	return guests
}

func (h *home) whyNoPasses(c *client.Client) string {
	capabilities, err := c.Capabilities(h.t.Context())
	require.NoError(h.t, err)
	if capabilities.Unavailable["passes"] == "" {
		require.Contains(h.t, capabilities.Features, "passes")
	}
	return capabilities.Unavailable["passes"]
}

func requireEnds(t *testing.T, c *client.Client, reason string) {
	t.Helper()
	select {
	case <-c.Done():
		require.ErrorContains(t, c.Err(), reason)
	case <-time.After(time.Minute):
		t.Fatal("the client is still connected")
	}
}

func TestALinkIsEnoughAtAPrivateRelay(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		ctx, id := testContext(t), testenv.Identity(t)
		assert.Empty(t, h.whyNoPasses(h.ann))
		assert.Contains(t, h.refusal(id, ""), "this relay is private")

		_, g := h.joinAs(id, h.link(h.group, client.LinkOptions{}))
		chat, err := history.Open(ctx, g, "chat", nil)
		require.NoError(t, err)
		err = chat.Append(ctx, []byte("hello"))
		require.NoError(t, err)

		secondDevice := h.mustConnect(id, "")
		_, err = secondDevice.Send(ctx, testenv.Identity(t).Public(), client.Text("to anybody"))
		require.NoError(t, err)

		guests := h.guests()
		require.Len(t, guests, 1)
		assert.Equal(t, admin.Guest{Key: id.Public(), Inviter: h.ann.Key(), Since: guests[0].Since, Sponsor: "token on line 1"}, guests[0])
		assert.Empty(t, h.log.String())
	})
}

func TestAnApplicantWaitsForAnAbsentMakerWithoutItsPass(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{Lifetime: time.Hour})
		require.NoError(t, h.ann.Close())
		id, store := testenv.Identity(t), inbox.NewMemoryState(nil)
		withStore := func(c *client.Config) { c.Store = store }
		c := h.mustConnect(id, link.Pass(), withStore)
		h.ask(c, link)
		require.NoError(t, c.Close())

		time.Sleep(2 * time.Hour) // the request came before the expiry
		c = h.mustConnect(id, "", withStore)
		assert.Empty(t, h.guests())
		pending, err := c.PendingJoins(t.Context())
		require.NoError(t, err)
		require.Len(t, pending, 1)

		h.mustConnect(h.annID, annsToken) // another device of the maker's
		_, err = pending[0].Wait(testContext(t))
		require.NoError(t, err)
		assert.Len(t, h.guests(), 1)
	})
}

func TestARepeatedRequestMakesAListedKeyAGuestAgain(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{Uses: 2})
		require.NoError(t, h.ann.Close())
		id, store := testenv.Identity(t), inbox.NewMemoryState(nil)
		withStore := func(c *client.Config) { c.Store = store }
		c := h.mustConnect(id, link.Pass(), withStore)
		h.ask(c, link)
		require.NoError(t, c.Close())
		h.mustConnect(h.annID, annsToken)
		time.Sleep(time.Hour)
		require.NoError(t, h.node.Admin().RemoveGuest(t.Context(), id.Public()))

		h.mustConnect(id, link.Pass(), withStore)
		time.Sleep(time.Minute)
		assert.Len(t, h.guests(), 1)
	})
}

func TestAMemberWhoAppliesIsNotAdmittedByLosingItsConnection(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id, store := testenv.Identity(t), inbox.NewMemoryState(nil)
		withStore := func(c *client.Config) { c.Store = store }
		member := h.mustConnect(id, bobsToken, withStore)
		_, err := h.ask(member, h.link(h.group, client.LinkOptions{})).Wait(testContext(t))
		require.NoError(t, err)
		require.NoError(t, member.Close())

		link := h.link(h.group, client.LinkOptions{Approval: true})
		join := h.ask(h.mustConnect(id, link.Pass(), withStore), link)
		require.NoError(t, h.node.Close())
		synctest.Wait()
		_, err = join.Wait(testContext(t))
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestAUserWhoJoinsByALinkIsNoGuest(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id := testenv.Identity(t)
		_, err := h.ask(h.mustConnect(id, bobsToken), h.link(h.group, client.LinkOptions{})).Wait(testContext(t))
		require.NoError(t, err)
		assert.Empty(t, h.guests())
		assert.Contains(t, h.refusal(id, ""), "this relay is private")
	})
}

func TestPassesThatAdmitNobody(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		refusal := func(pass string) string { return h.refusal(testenv.Identity(t), pass) }
		used, revoked := h.link(h.group, client.LinkOptions{}), h.link(h.group, client.LinkOptions{})
		brief, open := h.link(h.group, client.LinkOptions{Lifetime: time.Minute}), h.link(h.group, client.LinkOptions{})

		assert.Contains(t, refusal(open.Pass()+"x"), "has no pass for it")
		member, _ := h.joinAs(testenv.Identity(t), used)
		assert.Contains(t, refusal(used.Pass()), "has been used up")

		applicant := h.mustConnect(testenv.Identity(t), revoked.Pass())
		require.NoError(t, h.group.RevokeLink(t.Context(), revoked.ID))
		assert.Contains(t, refusal(revoked.Pass()), "was revoked")
		requireEnds(t, applicant, "was revoked")
		later := h.link(h.group, client.LinkOptions{})
		applicant = h.mustConnect(testenv.Identity(t), later.Pass())
		require.NoError(t, h.group.RevokeLink(t.Context(), later.ID))
		requireEnds(t, applicant, "was revoked") // by another check than the first

		time.Sleep(2 * time.Minute)
		assert.Contains(t, refusal(brief.Pass()), "has expired")

		h.mustConnect(testenv.Identity(t), open.Pass())
		require.NoError(t, h.group.Remove(t.Context(), member.Key()))
		synctest.Wait()
		assert.Contains(t, refusal(open.Pass()), "has ended", "a removal ends the group's links")
	})
}

func TestAPassOutlastsAMembersLeaving(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{Uses: 2})
		_, g := h.joinAs(testenv.Identity(t), link)
		require.NoError(t, g.Leave(t.Context()))
		time.Sleep(time.Minute)
		require.Empty(t, h.group.Members())
		h.joinAs(testenv.Identity(t), link)
	})
}

func TestADeclinedApplicantIsToldAndStaysOutside(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{Approval: true})
		declined, approved := h.mustConnect(testenv.Identity(t), link.Pass()), h.mustConnect(testenv.Identity(t), link.Pass())
		first, second := h.ask(declined, link), h.ask(approved, link)
		synctest.Wait()
		assert.Empty(t, h.guests())

		require.NoError(t, h.group.Decline(t.Context(), declined.Key()))
		_, err := first.Wait(testContext(t))
		require.ErrorIs(t, err, client.ErrJoinDeclined)
		require.NoError(t, h.group.Approve(t.Context(), approved.Key()))
		_, err = second.Wait(testContext(t))
		require.NoError(t, err)
		require.Len(t, h.guests(), 1)
		requireEnds(t, declined, "used up")
	})
}

func TestGuestsAreOffByDefault(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{})
		assert.Contains(t, h.whyNoPasses(h.ann), "--guests")
		assert.Contains(t, h.refusal(testenv.Identity(t), link.Pass()), "admits no guests")
		_, err := h.node.Admin().Guests(t.Context())
		assert.ErrorContains(t, err, "--guests")
	}, func(c *Config) { c.Guests = false })

	_, err := New(Config{Identity: testenv.Identity(t), Guests: true})
	assert.ErrorContains(t, err, "Config.Guests requires a Config.Access")
}

func TestOnlyAPromotedGuestInvitesGuests(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id, c := h.guest()
		g := h.createGroup(c)
		assert.Contains(t, h.whyNoPasses(c), "only users with a listed key or token")
		assert.Contains(t, h.refusal(testenv.Identity(t), h.link(g, client.LinkOptions{}).Pass()), "has no pass for it")

		require.NoError(t, h.node.Admin().PromoteGuest(t.Context(), id.Public()))
		synctest.Wait()
		assert.Empty(t, h.whyNoPasses(c))
		friend, _ := h.joinAs(testenv.Identity(t), h.link(g, client.LinkOptions{}))

		h.write(h.tokens, bobsToken)
		require.NoError(t, h.node.Reload())
		time.Sleep(time.Minute)
		require.NoError(t, c.Err(), "it no longer depends on its sponsor")
		require.NoError(t, friend.Err())

		require.NoError(t, h.node.Admin().RemoveGuest(t.Context(), id.Public()))
		requireEnds(t, c, "this relay is private")
		requireEnds(t, friend, "the invitation")
		assert.ErrorContains(t, h.node.Admin().PromoteGuest(t.Context(), id.Public()), "no guest of this relay")
	})
}

func TestGuestsEndWithTheirSponsor(t *testing.T) {
	testenv.Medium(t)
	ban := func(target func(*home) admin.Target) func(*home) {
		return func(h *home) {
			_, err := h.node.Admin().Ban(h.t.Context(), target(h), 0)
			require.NoError(h.t, err)
		}
	}
	unlist := func(h *home) {
		h.write(h.tokens, bobsToken)
		h.write(h.keys)
		require.NoError(h.t, h.node.Reload())
	}
	for name, test := range map[string]struct {
		isListedKey bool
		end         func(*home)
	}{
		"a removed token": {false, unlist},
		"a banned token":  {false, ban(func(*home) admin.Target { return admin.Target{TokenID: access.TokenID(annsToken)} })},
		"a removed key":   {true, unlist},
		"a banned key":    {true, ban(func(h *home) admin.Target { return admin.Target{Address: relay.KeyAddress(h.ann.Key())} })},
	} {
		t.Run(name, func(t *testing.T) {
			inHome(t, func(t *testing.T, h *home) {
				if test.isListedKey {
					h.write(h.keys, h.ann.Key().String())
					require.NoError(t, h.node.Reload())
				}
				id, c := h.guest()
				open := h.link(h.group, client.LinkOptions{})
				test.end(h)
				requireEnds(t, c, "")
				assert.Contains(t, h.refusal(id, ""), "no longer admitted")
				assert.Contains(t, h.refusal(testenv.Identity(t), open.Pass()), "no longer admitted")
				assert.True(t, h.guests()[0].Ended)
			})
		})
	}
}

// changingSponsors is an Access whose sponsors get the terms that a test has set last.
type changingSponsors struct {
	*access.Authenticator
	terms atomic.Pointer[func(*relay.Permit)]
}

func (a *changingSponsors) AuthenticateSponsor(ctx context.Context, sponsor string) (relay.Permit, error) {
	permit, err := a.Authenticator.AuthenticateSponsor(ctx, sponsor)
	if change := a.terms.Load(); change != nil {
		(*change)(&permit)
	}
	return permit, err
}

func TestAGuestLogsInAgainWhenItsTermsChange(t *testing.T) {
	for name, change := range map[string]func(*relay.Permit){
		"they expire":       func(p *relay.Permit) { p.Expires = time.Now().Add(10 * time.Minute) },
		"they are narrowed": func(p *relay.Permit) { p.Topics = new(relay.TopicPermissions) },
	} {
		t.Run(name, func(t *testing.T) {
			sponsors := new(changingSponsors)
			inHome(t, func(t *testing.T, h *home) {
				_, guest := h.guest()
				sponsors.terms.Store(&change)
				require.NoError(t, h.node.Reload())
				time.Sleep(25 * time.Minute)
				require.NoError(t, guest.Err())
				_, err := guest.Send(testContext(t), h.ann.Key(), client.Text("still here"))
				require.NoError(t, err)
			}, func(c *Config) {
				sponsors.Authenticator = c.Access.(*access.Authenticator)
				c.Access = sponsors
			})
		})
	}
}

func TestABannedGuestStaysOut(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id, c := h.guest()
		_, err := h.node.Admin().Ban(t.Context(), admin.Target{Address: relay.KeyAddress(id.Public())}, 0)
		require.NoError(t, err)
		requireEnds(t, c, "banned")
		assert.True(t, h.guests()[0].Banned)
		assert.Contains(t, h.refusal(id, h.link(h.group, client.LinkOptions{}).Pass()), "banned")
	})
}

func TestAMemberWhoseSponsorHasEndedReturnsByANewLink(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id, store := testenv.Identity(t), inbox.NewMemoryState(nil)
		ask := func(link *client.Link) (*client.Client, *client.PendingJoin) {
			c := h.mustConnect(id, link.Pass(), func(c *client.Config) { c.Store = store })
			join := h.ask(c, link)
			time.Sleep(5 * time.Second)
			return c, join
		}
		waiting := func(g *client.Group) int {
			requests, err := g.JoinRequests(t.Context())
			require.NoError(t, err)
			return len(requests)
		}
		c, _ := ask(h.link(h.group, client.LinkOptions{Approval: true}))
		require.NoError(t, c.Close())
		c, _ = ask(h.link(h.group, client.LinkOptions{}))
		assert.Zero(t, waiting(h.group), "another link has admitted it since")
		h.write(h.tokens, bobsToken)
		require.NoError(t, h.node.Reload())
		requireEnds(t, c, "no longer admitted")

		ann := h.mustConnect(h.annID, bobsToken)
		require.NoError(t, ann.SyncGroups(t.Context()))
		group := ann.Groups()[0]
		_, join := ask(h.link(group, client.LinkOptions{Approval: true}))
		require.Equal(t, 1, waiting(group))
		require.NoError(t, group.Approve(t.Context(), id.Public()))
		g, err := join.Wait(testContext(t))
		require.NoError(t, err)
		_, err = history.Open(testContext(t), g, "chat", nil)
		require.NoError(t, err)
		assert.False(t, h.guests()[0].Ended)
	})
}

func TestMovingGuestsLeavesThoseOfAThiefOut(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id, _ := h.guest()
		thief, accomplice := h.mustConnect(testenv.Identity(t), annsToken), testenv.Identity(t)
		h.joinAs(accomplice, h.link(h.createGroup(thief), client.LinkOptions{}))
		h.write(h.tokens, bobsToken)
		require.NoError(t, h.node.Reload())

		moved, err := h.node.Admin().MoveGuests(t.Context(), h.ann.Key(), bobsToken)
		require.NoError(t, err)
		assert.Equal(t, 1, moved)
		h.mustConnect(id, "")
		assert.Contains(t, h.refusal(accomplice, ""), "no longer admitted")
	})
}

func TestGuestsAreCountedAgainstTheirSponsor(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{Uses: 5, Approval: true})
		first, second := h.mustConnect(testenv.Identity(t), link.Pass()), h.mustConnect(testenv.Identity(t), link.Pass())
		h.ask(first, link)
		h.ask(second, link)
		synctest.Wait()
		require.NoError(t, h.group.Approve(t.Context(), first.Key()))

		assert.ErrorContains(t, h.group.Approve(t.Context(), second.Key()), "as many guests as the relay allows")
		assert.NotContains(t, h.group.Members(), second.Key())
		requireEnds(t, second, "too many guests")
		assert.Contains(t, h.whyNoPasses(h.ann), "as many guests")
		otherKey := h.mustConnect(testenv.Identity(t), annsToken)
		assert.Contains(t, h.whyNoPasses(otherKey), "as many guests")
		assert.Empty(t, h.whyNoPasses(h.mustConnect(testenv.Identity(t), bobsToken)))

		require.NoError(t, h.node.Admin().RemoveGuest(t.Context(), first.Key()))
		assert.Empty(t, h.whyNoPasses(h.ann))
	}, func(c *Config) { c.Limits.Guests = 1 })
}

func TestLinksFromBeforeGuestsWereTurnedOnGetPasses(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{})
		require.NoError(t, h.ann.Close())
		require.NoError(t, h.node.Close())
		h.config.Guests = true
		h.node = start(t, h.config)
		h.mustConnect(h.annID, annsToken)
		synctest.Wait()
		h.joinAs(testenv.Identity(t), link)
	}, func(c *Config) { c.Guests, c.Store = false, testStore{inbox.NewMemory(nil), inbox.NewMemoryState(nil)} })
}

func TestGuestsInACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		h := newHome(t, func(c *Config) { c.Cluster = db.Node() })
		link := h.link(h.group, client.LinkOptions{})
		first := h.node
		h.config.Cluster = db.Node()
		h.node = start(t, h.config)

		id := testenv.Identity(t)
		c, _ := h.joinAs(id, link)
		_, err := h.connectTo(first, id, "")
		require.NoError(t, err)
		require.NoError(t, first.Admin().RemoveGuest(t.Context(), id.Public()))
		requireEnds(t, c, "the invitation")
		assert.Empty(t, h.guests())
	})
}

func TestAnApplicantGetsOnlyTheMakersLetters(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		ctx, id := testContext(t), testenv.Identity(t)
		link := h.link(h.group, client.LinkOptions{})
		bob := h.mustConnect(testenv.Identity(t), bobsToken)
		_, err := bob.Send(ctx, id.Public(), client.Text("from Bob"))
		require.NoError(t, err)
		_, err = h.ann.Send(ctx, id.Public(), client.Text("from Ann"))
		require.NoError(t, err)

		c := h.mustConnect(id, link.Pass())
		next := func() (text string) {
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			for letter, err := range c.Messages(brief) {
				if err == nil {
					text += letter.Text() + ";"
				}
			}
			return text
		}
		assert.Equal(t, "from Ann;", next())
		_, err = h.ask(c, link).Wait(ctx)
		require.NoError(t, err)
		assert.Equal(t, "from Bob;", next())
	})
}

func TestAnApplicantsClientIsToldWhyItCanDoNothingElse(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		c := h.mustConnect(testenv.Identity(t), h.link(h.group, client.LinkOptions{}).Pass())
		_, err := c.Send(testContext(t), testenv.Identity(t).Public(), client.Text("hello"))
		var refused *client.RefusedError
		require.ErrorAs(t, err, &refused)
		assert.Equal(t, frame.CodeDenied, refused.Code)
		assert.Contains(t, refused.Reason, "only ask to join")
	})
}

func TestAGuestsLoginIsNotLoggedAsARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBuffer
		path := filepath.Join(t.TempDir(), "tokens")
		require.NoError(t, os.WriteFile(path, []byte(annsToken), 0o600))
		members, err := access.Open(access.Config{TokenFile: path, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		newHome(t, func(c *Config) { c.Access = members }).guest()
		assert.Empty(t, log.String())
	})
}
