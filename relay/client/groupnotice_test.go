package client

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

func isNotice(f *frame.Brep) bool {
	return f.Type == frame.TypeResponse && bytes.Contains(f.Payload, []byte(logs.NoticeEvent))
}

// secondary starts a secondary session of m with the same Store.
func (m *teammate) secondary(options ...func(*Config)) *teammate {
	other := &teammate{r: m.r, id: m.id, store: m.store, Group: m.Group}
	other.set = allOf(func(c *Config) { c.Secondary = true }, allOf(options...))
	other.start()
	return other
}

// texts returns what has arrived within a few seconds, without gaps.
func texts(t *testing.T, s *Subscription) (all []string) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	for p, err := range s.Messages(ctx) {
		if err == nil && !p.Gap {
			all = append(all, string(p.Data))
		}
	}
	return all
}

// slowRosters delays the relay's replies about rosters and logs, so that a client knows of a change for a while
// before it has the roster.
var slowRosters = filterIncoming(func(f *frame.Brep) bool {
	if f.Type == frame.TypeLogReply {
		time.Sleep(100 * time.Millisecond)
	}
	return true
})

func TestRemovalReachesEverySession(t *testing.T) {
	testenv.Medium(t)
	for name, session := range map[string]func(t *testing.T, owner, bob *teammate) *teammate{
		"the owner's secondary": func(_ *testing.T, owner, _ *teammate) *teammate { return owner.secondary(slowRosters) },
		"a member's secondary":  func(_ *testing.T, _, bob *teammate) *teammate { return bob.secondary(slowRosters) },
		"a member who blocks the owner": func(t *testing.T, owner, bob *teammate) *teammate {
			require.NoError(t, bob.Block(t.Context(), owner.key))
			return bob
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
				bob, eve := owner.inviteAdmin(t, 2), owner.invite(t, 3, ignoreSignals)
				s := session(t, owner, bob)
				heard, overheard := s.listen(t, "eve", NamesClear), eve.listen(t, "news", NamesClear)
				s.say(t, "news", "before", NamesClear)
				eve.say(t, "eve", "before", NamesClear)
				require.Equal(t, []string{"before"}, texts(t, heard))

				require.NoError(t, owner.Remove(t.Context(), eve.key))
				time.Sleep(time.Millisecond)
				eve.say(t, "eve", "after", NamesClear)
				s.say(t, "news", "after", NamesClear)
				require.Equal(t, []string{"before"}, texts(t, overheard))
				require.Empty(t, texts(t, heard))
				require.Equal(t, keysOf(bob), s.Members())
			})
		})
	}
}

func TestFirstPublicationWaitsForTheRoster(t *testing.T) {
	for name, isSecondary := range map[string]bool{"primary": false, "secondary": true} {
		t.Run(name, func(t *testing.T) {
			withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
				bob, eve := owner.inviteAdmin(t, 2), owner.invite(t, 3, ignoreSignals)
				require.NoError(t, bob.Block(t.Context(), owner.key))
				require.NoError(t, bob.Close())
				heard, overheard := owner.listen(t, "news", NamesClear), eve.listen(t, "news", NamesClear)
				require.NoError(t, owner.Remove(t.Context(), eve.key))

				c := r.client(bob.id, allOf(slowRosters, func(c *Config) {
					c.Store, c.Secondary, c.StartOffline = bob.store, isSecondary, true
				}))
				_, err := c.Group(owner.key, owner.ID()).Topics(NamesClear).Publish(t.Context(), "news", []byte("secret"))
				require.NoError(t, err)
				require.Equal(t, []string{"secret"}, texts(t, heard))
				require.Empty(t, texts(t, overheard))
			})
		})
	}
}

func TestRemovedSecondaryIsTold(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.inviteAdmin(t, 2)
		carol := owner.invite(t, 3)
		require.NoError(t, carol.Close())
		s := carol.secondary()
		sub := s.listen(t, "news", NamesClear)
		_, changed := s.Epoch()
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		quiesce()
		require.ErrorIs(t, s.Group.Err(), ErrRemoved)
		select {
		case <-changed:
		default:
			t.Error("the channel of Epoch is still open")
		}
		_, err := s.Topics(NamesClear).Publish(t.Context(), "news", []byte("x"))
		require.ErrorIs(t, err, ErrRemoved)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, err = range sub.Messages(ctx) {
		}
		require.ErrorIs(t, err, ErrRemoved)

		require.NoError(t, owner.Add(t.Context(), carol.key))
		quiesce()
		require.NoError(t, s.Group.Err())
	})
}

func TestSessionLearnsOfRemovalAfterLogin(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		require.NoError(t, owner.inviteAdmin(t, 2).Close()) // or he would tell her
		carol := owner.invite(t, 3)
		require.NoError(t, carol.Block(t.Context(), owner.key))
		require.NoError(t, carol.Close())
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		carol.start()
		require.ErrorIs(t, carol.Group.Err(), ErrRemoved)
	})
}

func TestFalseNoticesChangeNothing(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		var forged atomic.Pointer[[]byte]
		var dropped []error
		bob := owner.inviteAdmin(t, 2, func(c *Config) {
			c.Trace = &Trace{Dropped: func(_ crypto.PublicKey, why error) { dropped = append(dropped, why) }}
		}, filterIncoming(func(f *frame.Brep) bool {
			if body := forged.Load(); body != nil && isNotice(f) {
				f.Payload = *body
			}
			return true
		}))
		for _, body := range [][]byte{
			[]byte(`{"t":"roster_changed","group":"zz"}`),
			logs.Notice{Group: owner.name.Address()}.Encode(), // of a removal
			logs.Notice{Group: owner.name.Address(), Roster: [16]byte{1}, Epoch: 1 << 31}.Encode(),
			logs.Notice{Group: logs.Group{1}, Roster: [16]byte{1}, Epoch: 1}.Encode(),
		} {
			forged.Store(&body)
			require.NoError(t, owner.Share(t.Context()))
			quiesce()
			require.NoError(t, bob.Group.Err())
			bob.say(t, "news", "still here", NamesClear)
		}
		require.Len(t, dropped, 1)
		require.ErrorContains(t, dropped[0], "invalid notice")
		require.Equal(t, 1, bob.groups.driver.Machines())
	})
}
