package admin_test

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/internal/admit"
)

// admitAll takes tokens of the form SUBJECT/ID.
func admitAll(_ context.Context, c relay.Credentials) (relay.Permit, error) {
	subject, id, _ := strings.Cut(c.Token, "/")
	return relay.Permit{Subject: subject, TokenID: id}, nil
}

func (r *testRelay) present(token string) error {
	return r.register("192.0.2.7", jsonmsg.ClientOptions{Address: "with " + token, Token: token})
}

func TestBannedSubjectAndToken(t *testing.T) {
	for _, inCluster := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			db, state := clustertest.New(), inbox.NewMemoryState(nil)
			next := func() *testRelay {
				if inCluster {
					return start(t, &relay.Server{Authenticate: admitAll, Cluster: db.Node()})
				}
				return start(t, &relay.Server{Authenticate: admitAll, State: state})
			}
			a := next()
			b := a
			if inCluster {
				b = next()
			}
			for _, token := range []string{"e/1", "e/2", "ann/3", "ann/4", "/"} {
				require.NoError(t, b.present(token))
			}
			subject, token := admin.Target{Subject: "e"}, admin.Target{TokenID: "3"}
			assert.Equal(t, "ann", a.sessions(admin.SessionQuery{Target: token}).Sessions[0].Subject)
			assert.Equal(t, 2, a.ban(subject))
			assert.Equal(t, 1, a.ban(token))
			assert.Equal(t, 2, a.sessions(admin.SessionQuery{}).Total)

			later := next()
			for _, r := range []*testRelay{b, later} {
				assert.ErrorContains(t, r.present("e/5"), "banned")
				assert.ErrorContains(t, r.present("ann/3"), "banned")
			}
			assert.NoError(t, later.present("3/e"))
			bans, err := later.Bans(t.Context())
			require.NoError(t, err)
			assert.Len(t, bans, 2)
			for _, who := range []admin.Target{subject, token} {
				lifted, err := later.Unban(t.Context(), who)
				require.NoError(t, err)
				assert.True(t, lifted)
			}
			assert.NoError(t, later.present("e/3"))
		})
	}
}

func TestPublicRelayHasNoSubjects(t *testing.T) {
	_, err := start(t, new(relay.Server)).Ban(t.Context(), admin.Target{Subject: "eve"}, 0)
	assert.ErrorContains(t, err, "not private")
}

// A flakyState cannot read the bans while it is failing.
type flakyState struct {
	inbox.State
	failing *atomic.Bool
}

func (s flakyState) Range(ctx context.Context, bucket, prefix string) iter.Seq2[inbox.Item, error] {
	if bucket == admit.BanBucket && s.failing.Load() {
		return func(yield func(inbox.Item, error) bool) { yield(inbox.Item{}, errors.New("input/output error")) }
	}
	return s.State.Range(ctx, bucket, prefix)
}

type flakyNode struct {
	cluster.Cluster
	failing *atomic.Bool
}

func (n flakyNode) State() inbox.State { return flakyState{n.Cluster.State(), n.failing} }

// assertClosed checks that neither a connection nor a request is admitted.
func (r *testRelay) assertClosed() {
	r.t.Helper()
	assert.Error(r.t, r.registerName("ann", "192.0.2.7"))
	assert.EqualValues(r.t, 1, r.srv.Stats().Turned[relay.CodeOverloaded.String()])
	request, err := r.srv.BeginRequest(r.t.Context(), jsonmsg.Dialect{}, nil, func(any) any { return nil })
	require.NoError(r.t, err)
	assert.ErrorContains(r.t, request.Authenticate(r.t.Context(), name("ann").Address), "retry later")
}

func TestUnreadableStateAdmitsNobody(t *testing.T) {
	singleAndClusterOn(t, func(t *testing.T, _ inbox.State, next func(*atomic.Bool) *testRelay) {
		var failing atomic.Bool
		next(new(atomic.Bool)).ban(name("eve"))
		failing.Store(true)
		r := next(&failing)
		r.assertClosed()
		_, err := r.Unban(t.Context(), name("eve"))
		assert.Error(t, err)

		failing.Store(false)
		time.Sleep(time.Minute)
		assert.NoError(t, r.registerName("ann", "192.0.2.7"))
		assert.ErrorContains(t, r.registerName("eve", "192.0.2.7"), "banned")
	})
}

func TestDamagedBanAdmitsNobody(t *testing.T) {
	singleAndClusterOn(t, func(t *testing.T, state inbox.State, next func(*atomic.Bool) *testRelay) {
		require.NoError(t, state.Put(t.Context(), admit.BanBucket, "a\x02mallory", []byte{99}))
		require.NoError(t, state.Put(t.Context(), admit.BanBucket, "?", new(admit.Ban).Record()))
		r := next(new(atomic.Bool))
		r.ban(name("eve"))
		r.assertClosed()
		_, err := r.Bans(t.Context())
		assert.ErrorContains(t, err, "--discard-unreadable")

		discarded, err := r.DiscardUnreadableBans(t.Context())
		require.NoError(t, err)
		assert.Equal(t, 2, discarded)
		for _, r := range []*testRelay{r, next(new(atomic.Bool))} {
			assert.NoError(t, r.registerName("ann", "192.0.2.7"))
			assert.ErrorContains(t, r.registerName("eve", "192.0.2.7"), "banned")
		}
	})
}

// singleAndClusterOn runs a test with single relays, and with nodes, that next starts on one State.
func singleAndClusterOn(t *testing.T, test func(t *testing.T, state inbox.State, next func(failing *atomic.Bool) *testRelay)) {
	t.Run("single", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			state := inbox.NewMemoryState(nil)
			test(t, state, func(failing *atomic.Bool) *testRelay {
				return start(t, &relay.Server{State: flakyState{state, failing}})
			})
		})
	})
	t.Run("cluster", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := clustertest.New()
			test(t, db.Node().State(), func(failing *atomic.Bool) *testRelay {
				return start(t, &relay.Server{Cluster: flakyNode{db.Node(), failing}})
			})
		})
	})
}
