package service_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
)

func TestRequestReachesItsHandler(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		deadline := time.Now().Add(time.Minute)
		agent := r.start(r.agent)
		agent.svc.Handle("scan", func(ctx context.Context, got *service.Request) ([]byte, error) {
			assert.Equal(t, r.backend.Public(), got.From)
			assert.Equal(t, "scan", got.Subject)
			assert.Equal(t, http.Header{"Traceparent": {"00-1"}}, got.Header)
			assert.Equal(t, 1, got.Attempt)
			until, _ := ctx.Deadline()
			assert.WithinDuration(t, deadline, until, time.Millisecond)
			return append(got.Body, " is clean"...), nil
		})
		agent.serve(echo)

		ctx, cancel := context.WithDeadline(t.Context(), deadline)
		defer cancel()
		header := service.WithHeader(http.Header{"traceparent": {"00-1"}})
		answer, err := r.start(r.backend).svc.Request(ctx, r.agent.Public(), "scan", []byte("/home"), header)
		require.NoError(t, err)
		require.Equal(t, "/home is clean", string(answer))
	})
}

func TestRequestWaitsForAnAbsentAgentUntilItsDeadline(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		backend := r.start(r.backend)
		_, err := backend.ask(r.agent, "too early", time.Minute)
		requireErrors(t, err, service.ErrOutcomeUnknown, client.ErrOutcomeUnknown, context.DeadlineExceeded)

		var asking sync.WaitGroup
		asking.Go(func() { backend.expectEcho(t, r.agent, "in time", time.Hour) })
		time.Sleep(time.Second)
		var seen []string
		r.start(r.agent).serve(func(ctx context.Context, got *service.Request) ([]byte, error) {
			seen = append(seen, string(got.Body))
			return echo(ctx, got)
		})
		asking.Wait()
		require.Equal(t, []string{"in time"}, seen)
	})
}

func TestEachReplicaGetsItsOwnAnswers(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		var asking sync.WaitGroup
		for i := range 3 {
			replica := r.start(r.backend, asWorker)
			for j := range 5 {
				asking.Go(func() { replica.expectEcho(t, r.agent, fmt.Sprint(i, "/", j), time.Hour) })
			}
		}
		time.Sleep(10 * time.Minute)
		r.start(r.agent, asWorker).serve(echo)
		r.start(r.agent, asWorker).serve(echo)
		asking.Wait()
	})
}

func TestRemoteErrors(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		agent := r.start(r.agent)
		agent.svc.Handle("fail", func(context.Context, *service.Request) ([]byte, error) {
			return nil, errors.New("no disk\n" + strings.Repeat("ü", 1000))
		})
		agent.serve(echo)
		backend := r.start(r.backend)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		remoteError := func(subject string, size int) string {
			_, err := backend.svc.Request(ctx, r.agent.Public(), subject, make([]byte, size))
			remote, ok := errors.AsType[*service.RemoteError](err)
			require.True(t, ok, "%v", err)
			require.NotContains(t, err.Error(), "\n")
			return remote.Message
		}
		assert.Equal(t, "no disk\n"+strings.Repeat("ü", 508), remoteError("fail", 0))
		assert.Equal(t, `no handler for the subject "tset"`, remoteError("tset", 0))
		assert.Contains(t, remoteError("test", service.MaxAnswer+1), "the limit is 1048546")
		backend.expectEcho(t, r.agent, strings.Repeat("x", service.MaxAnswer), time.Minute)
	})
}

func TestRequestThatWasNeverSent(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		var runs atomic.Int32
		r.start(r.agent).serve(func(context.Context, *service.Request) ([]byte, error) {
			runs.Add(1)
			return nil, nil
		})
		backend := r.start(r.backend)
		backend.expectEcho(t, r.agent, "", time.Second)

		_, err := backend.svc.Request(t.Context(), r.agent.Public(), "test", nil)
		requireErrors(t, err, service.ErrNotDelivered)
		require.ErrorContains(t, err, "no deadline")

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = backend.svc.Request(ctx, r.agent.Public(), "test", nil, service.WithSendOptions(client.IdempotencyKey("a")))
		requireErrors(t, err, service.ErrNotDelivered)

		_, err = backend.ask(r.agent, strings.Repeat("x", 4<<20), time.Minute)
		requireErrors(t, err, service.ErrNotDelivered, client.ErrTooLarge)

		backend.unplug()
		synctest.Wait()
		_, err = backend.ask(r.agent, "offline", time.Minute)
		requireErrors(t, err, service.ErrNotDelivered, context.DeadlineExceeded)
		require.EqualValues(t, 1, runs.Load())
	})
}

func TestRequestThatTheRelayDenies(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		require.NoError(t, r.start(r.agent).serve(echo).Block(t.Context(), r.backend.Public()))
		_, err := r.start(r.backend).ask(r.agent, "", time.Minute)
		requireErrors(t, err, service.ErrNotDelivered, client.ErrDenied)
	})
}

func TestStrangerIsToldAtOnce(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		agent := r.start(r.agent)
		agent.svc = service.New(agent.Client, channel.Allow(r.backend.Public()), nil)
		agent.serve(echo)
		stranger := testenv.Identity(t)
		for _, replica := range []*process{r.start(stranger, asWorker), r.start(stranger, asWorker)} {
			began := time.Now()
			_, err := replica.ask(r.agent, "", time.Hour)
			require.ErrorContains(t, err, "does not allow this key")
			require.NotErrorIs(t, err, client.ErrDiscarded, "a handler that returns it would discard its own job")
			require.Less(t, time.Since(began), time.Second)
		}
		require.ErrorContains(t, service.New(agent.Client, nil, nil).Run(t.Context()), "channel.Allow")
	})
}

func TestInterruptedRequestGoesToAnotherWorker(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		first := r.start(r.agent, asWorker).serve(func(ctx context.Context, _ *service.Request) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		backend := r.start(r.backend)
		var asking sync.WaitGroup
		asking.Go(func() { backend.expectEcho(t, r.agent, "again", time.Hour) })
		synctest.Wait()
		second := r.start(r.agent, asWorker).serve(func(ctx context.Context, got *service.Request) ([]byte, error) {
			time.Sleep(time.Minute) // the first worker is back by then
			return echo(ctx, got)
		})
		synctest.Wait()
		first.network.Cut()
		asking.Wait()
		require.NoError(t, second.shutdown(time.Second))
	})
}

func TestHandlerCanPostponeARequest(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.start(r.agent).serve(func(ctx context.Context, got *service.Request) ([]byte, error) {
			if got.Attempt == 1 {
				return nil, client.RetryAfter(time.Second)
			}
			return echo(ctx, got)
		})
		r.start(r.backend).expectEcho(t, r.agent, "later", time.Minute)
	})
}

func TestNextClientDoesNotSendARequest(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		store := inbox.NewMemoryState(nil)
		withStore := func(c *client.Config) { c.Store = store }
		r.start(r.agent).serve(echo)
		backend := r.start(r.backend, withStore)
		backend.expectEcho(t, r.agent, "", time.Second)
		backend.unplug()
		synctest.Wait()
		time.AfterFunc(time.Second, func() { backend.Close() })
		_, err := backend.ask(r.agent, "", time.Hour)
		requireErrors(t, err, service.ErrNotDelivered, client.ErrClosed)
		synctest.Wait()
		require.Empty(t, r.start(r.backend, withStore).Pending())
	})
}

func TestJSON(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		jobs := make(chan []int, 3)
		r.start(r.agent).serve(service.JSON(func(_ context.Context, _ *service.Request, terms []int) (int, error) {
			jobs <- terms
			return terms[0] + terms[1], nil
		}))
		svc := r.start(r.backend).svc
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, service.SubmitJSON(ctx, svc, r.agent.Public(), "test", []int{5, 6}))
		require.Equal(t, []int{5, 6}, <-jobs)

		sum, err := service.RequestJSON[int](ctx, svc, r.agent.Public(), "test", []int{1, 2})
		require.NoError(t, err)
		require.Equal(t, 3, sum)

		var remote *service.RemoteError
		_, err = service.RequestJSON[int](ctx, svc, r.agent.Public(), "test", "1 + 2")
		require.ErrorAs(t, err, &remote)
		require.Contains(t, remote.Message, "cannot decode the body")
		_, err = service.RequestJSON[string](ctx, svc, r.agent.Public(), "test", []int{1, 2})
		require.ErrorAs(t, err, &remote)
		require.Contains(t, remote.Message, "cannot decode the answer")
	})
}
