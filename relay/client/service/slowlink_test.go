package service_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

var farAway = relaytest.Faults{Delay: 300 * time.Millisecond, Buffer: 1 << 20}

// askSteadily begins a request after each pause, and returns the error of the last one.
func (p *process) askSteadily(r *rig, count int, pause, timeout time.Duration) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	for range count - 1 {
		asking.Go(func() { p.ask(r.agent, "", timeout) })
		time.Sleep(pause)
	}
	_, err := p.ask(r.agent, "", timeout)
	return err
}

// No single request has enough time both to start the listener and to look up the card, and each request gets its
// turn only shortly before its deadline.
func TestOverlappingRequestsShareTheirPreparation(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.start(r.agent).serve(echo)
		backend := r.start(r.backend)
		backend.setFaults(farAway)
		require.NoError(t, backend.askSteadily(r, 40, 200*time.Millisecond, time.Second))
	})
}

// The requests that have waited for the connection reach their deadlines before their receipts arrive.
func TestBusyCallerRecoversFromACut(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.start(r.agent).serve(echo)
		backend := r.start(r.backend)
		backend.setFaults(farAway)
		backend.expectEcho(t, r.agent, "", time.Minute)
		time.AfterFunc(time.Second/2, backend.network.Cut)
		require.NoError(t, backend.askSteadily(r, 500, 25*time.Millisecond, 2*time.Second))
	})
}

func TestJobsThatFinishOutOfOrderDoNotSlowTheirSender(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		var count atomic.Int32
		r.start(r.agent, asWorker).serve(func(context.Context, *service.Request) ([]byte, error) {
			time.Sleep(time.Second + time.Duration(count.Add(1)%2)*100*time.Millisecond)
			return nil, nil
		}, client.Concurrently(64))
		backend := r.start(r.backend)
		backend.setFaults(farAway)
		backend.expectEcho(t, r.agent, "", time.Minute)
		var asking sync.WaitGroup
		for range 100 {
			asking.Go(func() { backend.expectEcho(t, r.agent, "", 2*time.Second) })
			time.Sleep(40 * time.Millisecond)
		}
		asking.Wait()
	})
}

// The worker can do 6.7 requests a second. It must get rid of late requests at least as fast.
func TestWorkerCatchesUpWithLateRequests(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		worker := r.start(r.agent, asWorker)
		worker.setFaults(farAway)
		time.AfterFunc(5*time.Second, func() { worker.serve(echo, client.Concurrently(4)) })
		require.NoError(t, r.start(r.backend).askSteadily(r, 150, 200*time.Millisecond, 2*time.Second))
	})
}
