package service_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func slowEcho(ctx context.Context, r *service.Request) ([]byte, error) {
	time.Sleep(time.Second)
	return echo(ctx, r)
}

// A client has room for 512 channels in each direction.
func TestMoreAgentsThanChannels(t *testing.T) {
	if testenv.Quick() {
		t.Skip("run it with -long; package channel has the same test with fewer channels")
	}
	inRig(t, func(t *testing.T, r *rig) {
		backend := r.start(r.backend).serve(echo)
		var asking sync.WaitGroup
		for i := range 600 {
			id := testenv.Identity(t)
			agent := r.start(id).serve(echo)
			asking.Go(func() { backend.expectEcho(t, id, fmt.Sprint("to ", i), time.Second) })
			asking.Go(func() { agent.expectEcho(t, r.backend, fmt.Sprint("from ", i), time.Second) })
			time.Sleep(20 * time.Millisecond)
		}
		asking.Wait()
	})
}

func TestCallerShutsDownWhileItsHandlerAsks(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.start(r.agent).serve(slowEcho)
		backend := r.start(r.backend)
		backend.serve(func(ctx context.Context, got *service.Request) ([]byte, error) {
			time.Sleep(time.Second) // so even the listener for answers starts during the shutdown
			return backend.svc.Request(ctx, r.agent.Public(), "test", got.Body)
		})
		user := r.start(testenv.Identity(t))
		var asking sync.WaitGroup
		asking.Go(func() { user.expectEcho(t, r.backend, "passed on", time.Minute) })
		synctest.Wait()
		require.NoError(t, backend.shutdown(3*time.Second))
		asking.Wait()

		_, err := backend.ask(r.agent, "", time.Minute)
		requireErrors(t, err, service.ErrNotDelivered, client.ErrClosed)
	})
}

func TestShutdownWaitsForARequest(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.start(r.agent).serve(slowEcho)
		backend := r.start(r.backend)
		var asking sync.WaitGroup
		asking.Go(func() { backend.expectEcho(t, r.agent, "last", time.Minute) })
		synctest.Wait()
		require.NoError(t, backend.shutdown(2*time.Second))
		asking.Wait()
	})
}

func TestAgentShutsDownWhileItAnswers(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		var handled sync.WaitGroup
		handled.Add(20)
		agent := r.start(r.agent)
		agent.network.Set(relaytest.Faults{Delay: 50 * time.Millisecond, Bandwidth: 64 << 10}, relaytest.Faults{})
		agent.serve(func(ctx context.Context, got *service.Request) ([]byte, error) {
			defer handled.Done()
			return echo(ctx, got)
		})
		backend := r.start(r.backend)
		var asking sync.WaitGroup
		for i := range 20 {
			asking.Go(func() { backend.expectEcho(t, r.agent, fmt.Sprint(i, strings.Repeat("x", 50_000)), time.Minute) })
		}
		handled.Wait()
		require.NoError(t, agent.shutdown(30*time.Second))
		asking.Wait()
	})
}

func TestAnswerWaitsForACallerThatIsOffline(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.start(r.agent).serve(slowEcho)
		backend := r.start(r.backend)
		for _, outage := range []time.Duration{10 * time.Minute, 20 * time.Second, 10 * time.Minute} {
			var asking sync.WaitGroup
			asking.Go(func() { backend.expectEcho(t, r.agent, "patient", time.Hour) })
			synctest.Wait()
			backend.unplug()
			time.Sleep(outage)
			backend.setFaults(relaytest.Faults{})
			asking.Wait()
		}
	})
}

func TestCancelledRequestHoldsUpNoShutdown(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		agent := r.start(r.agent).serve(slowEcho)
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		time.AfterFunc(time.Second/2, cancel)
		_, err := r.start(r.backend).svc.Request(ctx, r.agent.Public(), "test", nil)
		requireErrors(t, err, service.ErrOutcomeUnknown, context.Canceled)
		require.NoError(t, agent.shutdown(2*time.Second))
	})
}

func TestShutdownReportsTheAnswerForACallerThatIsGone(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		agent := r.start(r.agent).serve(slowEcho)
		backend := r.start(r.backend)
		time.AfterFunc(time.Second/2, func() { backend.Close() })
		_, err := backend.ask(r.agent, "", 24*time.Hour)
		requireErrors(t, err, service.ErrOutcomeUnknown, client.ErrClosed)
		time.Sleep(3 * time.Minute)
		began := time.Now()
		require.ErrorIs(t, agent.shutdown(time.Minute), channel.ErrNotHere)
		require.Less(t, time.Since(began), 7*time.Second)
	})
}

func TestCallerThatExitsAtOnceLeavesNoAnswerBehind(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		agent := r.start(r.agent).serve(echo)
		for range 20 {
			backend := r.start(r.backend)
			backend.expectEcho(t, r.agent, "once", time.Hour)
			require.NoError(t, backend.Close())
		}
		require.NoError(t, agent.shutdown(time.Second))
	})
}

func TestUndeliveredAnswersAreBounded(t *testing.T) {
	testenv.Medium(t)
	inRig(t, func(t *testing.T, r *rig) {
		var large atomic.Int32
		r.start(r.agent, asWorker).serve(func(ctx context.Context, got *service.Request) ([]byte, error) {
			if string(got.Body) != "large" {
				return echo(ctx, got)
			}
			large.Add(1)
			return make([]byte, service.MaxAnswer), nil
		})
		askAndVanish := func() {
			gone := r.start(r.backend, asWorker)
			gone.expectEcho(t, r.agent, "", time.Second)
			gone.network.Set(relaytest.Faults{}, relaytest.Faults{BlackHole: true})
			for range 18 {
				go gone.ask(r.agent, "large", 24*time.Hour)
			}
			time.Sleep(time.Second)
			gone.unplug()
			time.Sleep(10 * time.Second)
		}

		askAndVanish()
		require.EqualValues(t, 17, large.Load())
		twin := r.start(r.backend, asWorker)
		twin.expectEcho(t, r.agent, "another replica", time.Second)

		askAndVanish()
		askAndVanish()
		require.EqualValues(t, 49, large.Load())
		r.start(testenv.Identity(t)).expectEcho(t, r.agent, "another key", time.Second)
		twin.expectEcho(t, r.agent, "when old answers have given way", 10*time.Minute)
	})
}

func TestRequestsWaitForRoomWithoutFailing(t *testing.T) {
	testenv.Medium(t)
	inRig(t, func(t *testing.T, r *rig) {
		r.start(r.agent, asWorker).serve(func(context.Context, *service.Request) ([]byte, error) {
			return make([]byte, service.MaxAnswer), nil
		}, client.MaxAttempts(1))
		backend := r.start(r.backend)
		backend.network.Set(relaytest.Faults{}, relaytest.Faults{Bandwidth: 2 << 20})
		var asking sync.WaitGroup
		for range 24 {
			asking.Go(func() {
				_, err := backend.ask(r.agent, "", 30*time.Second)
				assert.NoError(t, err)
			})
		}
		asking.Wait()
	})
}

func TestOnlyTheAskedKeyCanAnswer(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		backend := r.start(r.backend)
		other := testenv.Identity(t)
		var asking sync.WaitGroup
		asking.Go(func() { backend.ask(other, "", time.Minute) })
		asking.Go(func() {
			_, err := backend.ask(r.agent, "", time.Minute)
			assert.ErrorContains(t, err, "has handled it, but no answer has come")
		})
		var name string
		var answer []byte
		for letter := range r.start(r.agent).Messages(t.Context()) {
			name, answer = service.AnswerTo(letter)
			break
		}
		_, err := channel.New(r.start(other).Client, nil).Call(t.Context(), r.backend.Public(), name, answer)
		require.NoError(t, err)
		_, err = channel.New(r.pair.Alice.Client, nil).Call(t.Context(), r.backend.Public(), name, answer)
		require.ErrorIs(t, err, channel.ErrRefused)
		asking.Wait()
	})
}
