package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

// A revokingAccess admits everybody until it has been reloaded.
type revokingAccess struct {
	reloaded, failing, hanging atomic.Bool
}

func (a *revokingAccess) Reload() error {
	a.reloaded.Store(true)
	return nil
}

func (a *revokingAccess) Authenticate(ctx context.Context, _ relay.Credentials) (relay.Permit, error) {
	switch {
	case a.hanging.Load():
		<-ctx.Done()
		return relay.Permit{}, ctx.Err()
	case a.failing.Load():
		return relay.Permit{}, errors.New("the database is down")
	case a.reloaded.Load():
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied}
	}
	return relay.Permit{}, nil
}

// replicas are two nodes. A client is connected to the far one, to which the other fields belong.
type replicas struct {
	near, far *Node
	access    revokingAccess
	member    *clustertest.Node
}

func withReplicas(t *testing.T, farReloaders []func() error, test func(*testing.T, *replicas)) {
	synctest.Test(t, func(t *testing.T) {
		db, id := clustertest.New(), testenv.Identity(t)
		r := &replicas{member: db.Node()}
		r.near = start(t, Config{Identity: id, Cluster: db.Node(), Access: new(revokingAccess)})
		r.far = start(t, Config{Identity: id, Cluster: r.member, Access: &r.access, Reloaders: farReloaders})
		c, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: r.far.Dialer("brep"), Logger: quiet})
		require.NoError(t, err)
		defer c.Close()
		test(t, r)
	})
}

func (r *replicas) sessions() int { return r.far.Server().Stats().Sessions }

func TestReloadReachesAllNodes(t *testing.T) {
	withReplicas(t, nil, func(t *testing.T, r *replicas) {
		require.NoError(t, r.near.Reload())
		require.Zero(t, r.sessions())

		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() { assert.NoError(t, r.near.Reload()) })
			callers.Go(func() { assert.NoError(t, r.far.Reload()) })
		}
		callers.Wait()
	})
}

func TestReloadReportsTheFailureOfAnotherNode(t *testing.T) {
	withReplicas(t, []func() error{func() error { return errDevice }}, func(t *testing.T, r *replicas) {
		require.ErrorContains(t, r.near.Reload(), errDevice.Error())
		require.Zero(t, r.sessions())
		require.ErrorIs(t, r.far.Reload(), errDevice)
	})
}

func TestWaitingReloadsShareOnePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, id := clustertest.New(), testenv.Identity(t)
		var setting atomic.Int32
		var loaded [3]atomic.Int32
		var nodes []*Node
		for i := range loaded {
			slow := func() error {
				value := setting.Load()
				time.Sleep(12 * time.Second)
				loaded[i].Store(value)
				return nil
			}
			nodes = append(nodes, start(t, Config{Identity: id, Cluster: db.Node(), Reloaders: []func() error{slow}}))
		}
		var callers sync.WaitGroup
		for _, n := range nodes {
			time.Sleep(time.Second)
			callers.Go(func() {
				value := setting.Add(1)
				assert.NoError(t, n.Reload())
				for i := range loaded {
					assert.GreaterOrEqual(t, loaded[i].Load(), value)
				}
			})
		}
		callers.Wait()
	})
}

func TestReloadReportsASilentNode(t *testing.T) {
	slow := func() error {
		time.Sleep(time.Minute)
		return nil
	}
	withReplicas(t, []func() error{slow}, func(t *testing.T, r *replicas) {
		require.ErrorContains(t, r.near.Reload(), "has not confirmed")
	})
}

func TestReloadAsksAgainWhenTheAccessHasFailed(t *testing.T) {
	withReplicas(t, nil, func(t *testing.T, r *replicas) {
		r.access.failing.Store(true)
		require.ErrorContains(t, r.near.Reload(), "Authenticate has failed")
		time.Sleep(time.Minute)
		require.Equal(t, 1, r.sessions())
		r.access.failing.Store(false)
		time.Sleep(10 * time.Second)
		require.Zero(t, r.sessions())
	})
}

func TestReloadDoesNotWaitForEachCallThatHangs(t *testing.T) {
	withReplicas(t, nil, func(t *testing.T, r *replicas) {
		for range 7 {
			c, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: r.far.Dialer("brep"), Logger: quiet})
			require.NoError(t, err)
			defer c.Close()
		}
		r.access.hanging.Store(true)
		began := time.Now()
		require.ErrorContains(t, r.far.Reload(), "8 of the sessions")
		require.LessOrEqual(t, time.Since(began), 15*time.Second)
		time.Sleep(time.Minute)
		r.access.hanging.Store(false)
		time.Sleep(15 * time.Second)
		require.Zero(t, r.sessions())
	})
}

func TestReloadReachesANodeThatWasAway(t *testing.T) {
	withReplicas(t, nil, func(t *testing.T, r *replicas) {
		r.member.Disconnect()
		time.Sleep(time.Minute)
		require.NoError(t, r.near.Reload())
		r.member.Reconnect()
		time.Sleep(time.Minute)
		require.True(t, r.access.reloaded.Load())
		require.Zero(t, r.sessions())
	})
}
