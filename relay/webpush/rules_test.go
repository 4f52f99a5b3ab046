package webpush

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/policy"
)

// useBurst posts until the next push to a member has to wait for 15 seconds.
func (p *person) useBurst(member *person) {
	for i := range 5 {
		p.post(strconv.Itoa(i))
	}
	require.Len(p.w, member.requests(0), 5)
}

func (p *person) postAndDelete(text string) {
	pending, err := p.chat.Post(p.w.Context(), []byte(text))
	require.NoError(p.w, err)
	time.Sleep(time.Second)
	require.NoError(p.w, p.chat.Delete(p.w.Context(), pending.ID))
}

func TestDeletedEntryIsNotPushed(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, bob, silent := w.person(0), w.person(0), w.person(0)
		ann.group(bob, silent)
		bob.logOut()
		silent.stall() // in a cluster, its pushes wait at the other node
		ann.postAndDelete("pushed at once to bob")
		require.Len(w, bob.requests(0), 1)
		require.Empty(w, silent.requests(5*time.Minute))

		ann.useBurst(bob)
		ann.postAndDelete("regretted")
		require.Empty(w, bob.requests(5*time.Minute))

		ann.useBurst(bob)
		ann.post("kept")
		ann.postAndDelete("regretted")
		require.Equal(w, []shown{{"", 1}}, bob.pushes(5*time.Minute), "the earlier entry still counts")
	})
}

func TestRepeatedPushOmitsADeletedEntry(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob := w.person(0), w.person(0)
		ann.group(bob)
		bob.logOut().answerWith(status(http.StatusServiceUnavailable))
		ann.postAndDelete("regretted")
		require.Len(w, bob.requests(time.Hour), 1)
	})
}

func TestWaitingPushObeysWhatHappensMeanwhile(t *testing.T) {
	testenv.Medium(t)
	for name, event := range map[string]func(w *world, ann, bob *person){
		"the log is erased": func(w *world, ann, _ *person) { require.NoError(w, ann.chat.Erase(w.Context())) },
		"the member is removed": func(w *world, ann, bob *person) {
			require.NoError(w, ann.Groups()[0].Remove(w.Context(), bob.key))
		},
		"another device mutes the log": func(w *world, _, bob *person) {
			other := w.offlinePerson(bob.config.Identity, 0)
			other.endpoint += "/other"
			other.logIn()
			log, err := history.Open(w.Context(), other.Group(bob.Groups()[0].Owner(), bob.Groups()[0].ID()), "chat", nil)
			require.NoError(w, err)
			other.subscribe(log).subscribe()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBothWorlds(t, func(w *world) {
				ann, bob := w.person(0), w.person(0)
				ann.group(bob)
				ann.useBurst(bob.logOut())
				ann.post("waits")
				event(w, ann, bob)
				require.Empty(w, bob.requests(5*time.Minute))
			})
		})
	}
}

// admitByToken makes the token the ID of the permit, and its first letter the subject.
func allowPush(context.Context, relay.PushInfo) error { return nil }

func admitByToken(s *relay.Server) {
	s.Policy.Push = allowPush
	s.Authenticate = func(_ context.Context, c relay.Credentials) (relay.Permit, error) {
		return relay.Permit{Subject: c.Token[:1], TokenID: c.Token}, nil
	}
}

func (p *person) withToken(token string) *person {
	p.config.Token = token
	return p
}

func TestBansOfSubjectsAndTokensEndPushes(t *testing.T) {
	for _, clustered := range []bool{false, true} {
		inWorld(t, clustered, admitByToken, func(w *world) {
			ann := w.offlinePerson(testenv.Identity(w), 0).withToken("ann").logIn()
			bob := w.offlinePerson(testenv.Identity(w), 0).withToken("bob 1").logIn().subscribe().logOut()
			bob.withToken("bob 2").logIn().logOut()
			if !clustered {
				ann.logOut()
				w.restart()
				ann.logIn()
			}
			for _, c := range []struct {
				ban    relay.Ban
				pushes int
			}{{relay.Ban{Subject: "b"}, 0}, {relay.Ban{TokenID: "bob 2"}, 0}, {relay.Ban{TokenID: "bob 1"}, 1}} {
				_, err := w.nodes[0].Ban(w.Context(), c.ban)
				require.NoError(w, err)
				synctest.Wait()
				ann.send(bob, "hello")
				require.Len(w, bob.requests(time.Minute), c.pushes, "%+v", c.ban)
				_, err = w.nodes[0].Unban(w.Context(), c.ban)
				require.NoError(w, err)
			}
		})
	}
}

func TestBanOfARenewedTokenEndsPushes(t *testing.T) {
	inWorld(t, false, admitByToken, func(w *world) {
		ann := w.offlinePerson(testenv.Identity(w), 0).withToken("ann").logIn()
		bob := w.offlinePerson(testenv.Identity(w), 0)
		issued := 0
		bob.config.Credential = func(context.Context) (string, time.Time, error) {
			issued++
			return fmt.Sprint("bob ", issued), time.Now().Add(time.Minute), nil
		}
		bob.logIn().subscribe()
		time.Sleep(90 * time.Second)
		_, err := w.nodes[0].Ban(w.Context(), relay.Ban{TokenID: "bob 2"})
		require.NoError(w, err)
		ann.send(bob.logOut(), "hello")
		require.Empty(w, bob.requests(time.Minute))
	})
}

func TestTokenWithoutLogsEndsPushesOfEntries(t *testing.T) {
	inWorld(t, false, func(s *relay.Server) {
		s.Policy.Push = allowPush
		s.Authenticate = func(_ context.Context, c relay.Credentials) (relay.Permit, error) {
			return relay.Permit{Logs: &relay.LogPermissions{Read: c.Token != "narrow", Write: true}}, nil
		}
	}, func(w *world) {
		ann, bob := w.person(0), w.person(0)
		ann.group(bob)
		bob.logOut().withToken("narrow").logIn().logOut()
		ann.post("entry")
		ann.send(bob, "letter")
		require.Equal(w, []shown{{"letter", 1}}, bob.pushes(time.Minute))
	})
}

func TestPrivateServerNeedsAPolicyForPushes(t *testing.T) {
	for _, clustered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			id := testenv.Identity(t)
			pusher, err := New(id, Options{Contact: "mailto:ops@example.org"})
			require.NoError(t, err)
			var log bytes.Buffer
			s := &relay.Server{Inbox: inbox.NewMemory(nil), Push: pusher, Logger: slog.New(slog.NewTextHandler(&log, nil))}
			if clustered {
				s.Inbox, s.Cluster = nil, clustertest.New().Node()
			}
			admitByToken(s)
			s.Policy.Push = nil
			require.ErrorContains(t, s.Ready(), "set Policy.Push")
			_, _, err = s.Dial(brep.Dialect{Identity: id}).Read()
			require.Error(t, err, "there is no challenge")
			require.NoError(t, s.Close())
			require.Contains(t, log.String(), "set Policy.Push")
		})
	}
}

func TestKeyThatIsNoLongerAllowedGetsNoPushes(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob, cat := w.person(0).logOut(), w.person(0).subscribe().logOut(), w.person(0).subscribe().logOut()
		path := filepath.Join(w.TempDir(), "keys")
		require.NoError(w, os.WriteFile(path, fmt.Appendf(nil, "%v\n%v\n", ann.key, cat.key), 0o600))
		keys, err := policy.OpenKeyFile(path)
		require.NoError(w, err)
		w.configure = func(s *relay.Server) { s.Policy = keys.Policy() }
		w.restart()
		ann.logIn().send(bob, "hello")
		ann.send(cat, "hello")
		require.Empty(w, bob.requests(time.Minute))
		require.Len(w, cat.requests(0), 1)
	})
}

func TestPushWaitsWhileThePolicyFails(t *testing.T) {
	var failing atomic.Bool
	var asked atomic.Pointer[relay.PushInfo]
	inWorld(t, false, func(s *relay.Server) {
		s.Policy.Push = func(_ context.Context, info relay.PushInfo) error {
			asked.Store(&info)
			if failing.Load() {
				return errors.New("the policy's database is down")
			}
			return nil
		}
	}, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		failing.Store(true)
		ann.send(bob, "delayed")
		require.Empty(w, bob.requests(10*time.Second))
		failing.Store(false)
		require.Equal(w, []shown{{"delayed", 1}}, bob.pushes(10*time.Second))
		require.Equal(w, &relay.PushInfo{To: relay.KeyAddress(bob.key), Permit: new(relay.Permit), WasPublic: true}, asked.Load())
	})
}

func TestStrangerDoesNotHideAFriend(t *testing.T) {
	testenv.Medium(t)
	for _, c := range []struct {
		keys   int // of the stranger
		within time.Duration
	}{{1, time.Second}, {12, 15 * time.Second}} {
		t.Run(fmt.Sprint(c.keys, " keys"), func(t *testing.T) {
			inBothWorlds(t, func(w *world) {
				friend, bob := w.person(1), w.person(2).subscribe().logOut()
				var strangers []*person
				for range c.keys {
					strangers = append(strangers, w.person(3))
				}
				flood := func(d time.Duration) {
					for i := range int(2 * d / time.Second) {
						strangers[i%c.keys].send(bob, "spam")
						time.Sleep(time.Second / 2)
					}
				}
				flood(10 * time.Second)
				bob.requests(0)
				friend.send(bob, "from a friend")
				flood(c.within)
				require.Contains(w, bob.pushes(0), shown{"from a friend", 1})
			})
		})
	}
}

func TestEachChatGetsItsOwnPush(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, bob, cat := w.person(0), w.person(0), w.person(0)
		ann.group(bob)
		require.NoError(w, bob.trySubscribe(push.Subscription{Logs: []*history.Log{bob.chat}}))
		bob.stall()
		cat.send(bob, "letter")
		ann.post("first entry")
		ann.post("second entry")
		require.ElementsMatch(w, []shown{{"letter", 1}, {"second entry", 2}}, bob.pushes(15*time.Second))
	})
}
