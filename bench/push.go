package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

var pushFlags = []string{"--data", "data", "--push-contact", "mailto:ops@example.org"}

// A pushedGroup is a group at a relay that pushes to a mock service.
type pushedGroup struct {
	*sottoGroup
	endpoint string
	arrivals chan time.Time
}

func startPushedGroup(t *trial, members int) (g pushedGroup, err error) {
	g.arrivals = make(chan time.Time, members)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		g.arrivals <- time.Now()
		w.WriteHeader(http.StatusCreated)
	}))
	t.cleanup(service.Close)
	g.endpoint = service.URL
	g.sottoGroup, err = startGroupWith(t, 1+members, append([]string{"--push-allow", service.Listener.Addr().String()}, pushFlags...))
	return g, err
}

func (g pushedGroup) subscribe(user int) (m member, err error) {
	if m, err = g.join(user, false); err != nil {
		return m, err
	}
	return m, push.Subscribe(g.t.ctx, m.client, push.Subscription{Endpoint: g.endpoint, Logs: []*history.Log{m.log}})
}

// untilPushes appends an entry, and measures the milliseconds until n pushes have arrived, or else until it is stored.
func (g pushedGroup) untilPushes(n int) (sample, error) {
	start := time.Now()
	err := g.append(make([]byte, messageSize))
	end := time.Now()
	for ; n > 0 && err == nil; n-- {
		select {
		case end = <-g.arrivals:
		case <-g.t.ctx.Done():
			err = context.Cause(g.t.ctx)
		}
	}
	return sample{value: end.Sub(start).Seconds() * 1000}, err
}

// pushToAbsent measures an append to a large group of absent subscribers, until the given number of them has a push.
func pushToAbsent(pushes int) measurement {
	return func(t *trial) (sample, error) {
		g, err := startPushedGroup(t, t.groupMembers)
		for i := 1; i <= t.groupMembers && err == nil; i++ {
			var m member
			if m, err = g.subscribe(i); err == nil {
				m.client.Close()
			}
		}
		if err != nil {
			return sample{}, err
		}
		t.sleep(t.settle)
		for len(g.arrivals) > 0 { // of invitations that were not acknowledged
			<-g.arrivals
		}
		return g.untilPushes(min(pushes, t.groupMembers))
	}
}

// pushToSilent measures an append until the push to a member whose connection passes nothing on any more.
func pushToSilent(t *trial) (sample, error) {
	var silent atomic.Bool
	g, err := startPushedGroup(t, 1)
	if err == nil {
		err = t.interpose(func(int) {
			if silent.Load() {
				t.sleep(t.silence)
			}
		})
	}
	if err != nil {
		return sample{}, err
	}
	m, err := g.subscribe(1)
	if err != nil {
		return sample{}, err
	}
	t.sleep(t.settle)
	if silent.Store(true); t.silence == 0 {
		m.client.Close()
	}
	return g.untilPushes(1)
}

// openLogWithPush is openLog at a relay that could push.
func openLogWithPush(t *trial) (store, error) { return startGroupWith(t, t.logWriters+1, pushFlags) }
