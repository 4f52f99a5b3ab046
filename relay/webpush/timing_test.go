package webpush

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/push"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestLettersPushToAbsentKeys(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, bob, muted := w.person(0), w.person(0), w.person(0)
		require.NoError(w, bob.trySubscribe(push.Subscription{Muted: []crypto.PublicKey{muted.key}}))
		ann.send(bob, "unread, but connected")
		require.Empty(w, bob.pushes(time.Minute))

		bob.logOut()
		fits, tooLong := strings.Repeat("a", 270), strings.Repeat("a", 500)
		ann.send(bob, fits)
		ann.send(bob, tooLong)
		ann.send(bob, "quiet", client.Quiet())
		muted.send(bob, "muted")
		require.Equal(w, []shown{{fits, 1}, {"", 1}}, bob.pushes(0))
		require.Empty(w, bob.pushes(time.Hour))

		bob.logIn()
		unread := 5
		for _, err := range bob.Messages(w.Context()) {
			require.NoError(w, err, "a push takes no letter")
			if unread--; unread == 0 {
				break
			}
		}
		require.NoError(w, push.Unsubscribe(w.Context(), bob.Client))
		ann.send(bob.logOut(), "unsubscribed")
		require.NoError(w, bob.logIn().subscribe().Erase(w.Context()))
		ann.send(bob.logOut(), "erased")
		require.Empty(w, bob.pushes(time.Hour))
	})
}

func TestEntriesPushToAbsentMembers(t *testing.T) {
	testenv.Medium(t)
	inBothWorlds(t, func(w *world) {
		ann, bob, cat, unlisted, removed, banned := w.person(0), w.person(0), w.person(0), w.person(0), w.person(0), w.person(0)
		g := ann.group(bob, cat, unlisted, removed, banned)
		unlisted.subscribe()
		require.NoError(w, g.Remove(w.Context(), removed.key))
		time.Sleep(time.Minute)
		for _, p := range []*person{bob, unlisted, removed, banned} {
			p.logOut()
		}
		_, err := w.nodes[0].Ban(w.Context(), relay.Ban{Address: relay.KeyAddress(banned.key)})
		require.NoError(w, err)
		ann.config.Secondary = true // so that she is absent too
		ann.logOut().logIn()
		ann.openChat()

		ann.post("done")
		require.Equal(w, []shown{{"done", 1}}, bob.pushes(0))
		pending, err := ann.chat.PostQuiet(w.Context(), []byte("quiet"))
		require.NoError(w, err)
		require.NoError(w, ann.chat.Append(w.Context()))
		require.NoError(w, ann.chat.Delete(w.Context(), pending.ID))
		for i, p := range []*person{ann, bob, cat, unlisted, removed, banned} {
			require.Empty(w, p.requests(time.Minute), i)
		}

		cat.post("from the other node")
		require.Equal(w, []shown{{"from the other node", 1}}, ann.pushes(0), "the owner counts once")
		require.Empty(w, removed.requests(time.Minute))
	})
}

func TestOnlyTheInvitationAndTheOfferPush(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob, cat := w.person(0), w.person(0), w.person(0).subscribe().logOut()
		g := ann.group(bob)
		bob.logOut()
		require.NoError(w, g.Add(w.Context(), cat.key))
		require.Equal(w, []shown{{"", 1}}, cat.pushes(time.Hour))
		require.NoError(w, g.Add(w.Context(), cat.key), "as for a repeated request to join")
		require.NoError(w, g.SetAdmins(w.Context(), bob.key))
		require.NoError(w, g.Remove(w.Context(), cat.key))
		require.Empty(w, cat.pushes(time.Hour))
		require.Empty(w, bob.pushes(0))

		_, err := ann.SendOrStoreFile(w.Context(), bob.key, client.FileSource{Name: "a", Size: 1 << 20, Content: bytes.NewReader(make([]byte, 1<<20))})
		require.NoError(w, err)
		require.Equal(w, []shown{{"", 1}}, bob.pushes(time.Hour))
	})
}

func TestBurstEndsWithItsLastMessage(t *testing.T) {
	testenv.Medium(t)
	inBothWorlds(t, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		for i := range 20 {
			ann.send(bob, strconv.Itoa(i))
		}
		require.Equal(w, []shown{{"0", 1}, {"1", 1}, {"2", 1}, {"3", 1}, {"4", 1}}, bob.pushes(14*time.Second))
		require.Equal(w, []shown{{"19", 15}}, bob.pushes(time.Second))

		ann.send(bob, "seen meanwhile")
		bob.node = ann.node // another node would not hear of so short a visit
		bob.logIn()
		time.Sleep(time.Second)
		require.Empty(w, bob.logOut().pushes(10*time.Minute))
	})
}

func TestSilentConnectionGetsPushWithin15Seconds(t *testing.T) {
	testenv.Medium(t)
	inBothWorlds(t, func(w *world) {
		ann, bob, cat := w.person(0), w.person(0), w.person(0)
		ann.group(bob, cat)
		for _, p := range []*person{bob, cat} {
			p.network.Set(relaytest.Faults{Stall: true}, relaytest.Faults{Stall: true})
		}
		ann.post("entry")
		require.Empty(w, bob.pushes(10*time.Second), "a slow link is no absence")
		require.Equal(w, []shown{{"entry", 1}}, bob.pushes(5*time.Second))
		require.Equal(w, []shown{{"entry", 1}}, cat.pushes(0))
		ann.send(bob, "letter")
		require.Equal(w, []shown{{"letter", 1}}, bob.pushes(15*time.Second))

		ann.post("before the connection ends")
		cat.network.Cut()
		require.Equal(w, []shown{{"before the connection ends", 1}}, cat.pushes(time.Second))
	})
}

func TestSubscriptionLasts90DaysAfterLogin(t *testing.T) {
	const day = 24 * time.Hour
	inWorld(t, false, nil, func(w *world) {
		bob, cat := w.person(0).subscribe().logOut(), w.person(0).subscribe().logOut()
		sleep := func(d time.Duration) { // a running server would take long to get through its timers
			_ = w.nodes[0].Shutdown(w.Context())
			time.Sleep(d)
			w.restart()
		}
		sleep(50 * day)
		bob.logIn().logOut()
		sleep(50 * day)
		ann := w.person(0)
		time.Sleep(time.Hour)
		ann.send(bob, "renewed")
		ann.send(cat, "expired")
		require.Len(w, bob.requests(0), 1)
		require.Empty(w, cat.requests(0))
		_, stored, err := w.state.Get(w.Context(), "brep-push-v1", string(cat.key[:])+"d")
		require.NoError(w, err)
		require.False(w, stored)
	})
}

func TestShutdownSendsWhatWaits(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		for i := range 7 {
			ann.send(bob, strconv.Itoa(i))
		}
		ann.logOut()
		w.restart()
		require.Equal(w, []shown{{"6", 2}}, bob.pushes(0)[5:])
	})
}

func TestWakeForEntries(t *testing.T) {
	for _, asked := range []bool{false, true} {
		var mu sync.Mutex
		var woken, want []relay.Address
		inWorld(t, false, func(s *relay.Server) {
			s.WakeForEntries, s.Wake = asked, func(_ context.Context, a relay.Address) error {
				mu.Lock()
				defer mu.Unlock()
				woken = append(woken, a)
				return nil
			}
		}, func(w *world) {
			ann, bob, cat := w.person(0), w.person(0), w.person(0)
			ann.group(bob, cat)
			bob.logOut()
			for range 2 {
				ann.post("once until the next login")
				time.Sleep(time.Minute)
			}
			if synctest.Wait(); asked {
				want = append(want, relay.KeyAddress(bob.key))
			}
		})
		require.Equal(t, want, woken)
	}
}
