//go:build (long || medium) && unix

package cluster

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// A stream is a sequence of numbered letters from one user to another, which must arrive exactly
// once and in order.
type stream struct{ sent, received atomic.Int64 }

// maxAhead is how many letters of a stream may be on their way.
const maxAhead = 100

type traffic struct {
	t       *testing.T
	streams []*stream
}

// startTraffic has each of three users write to the next one until the end of the test.
func startTraffic(t *testing.T, dial func(user int) transport.Dialer) *traffic {
	var users []servetest.User
	for i := range 3 {
		users = append(users, servetest.Connect(t, testenv.Identity(t), dial(i)))
	}
	tr := &traffic{t: t}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i, from := range users {
		s, to := new(stream), users[(i+1)%len(users)]
		tr.streams = append(tr.streams, s)
		running.Go(func() { s.send(t, from, to) })
		running.Go(func() { s.receive(t, to) })
	}
	tr.awaitProgress()
	return tr
}

func (s *stream) send(t *testing.T, from, to servetest.User) {
	for ctx := t.Context(); ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		if n := s.sent.Load(); n < s.received.Load()+maxAhead {
			_, err := from.Send(ctx, to.Key, client.Text(strconv.FormatInt(n, 10)), client.NoWait())
			if ctx.Err() != nil || !assert.NoError(t, err) {
				return
			}
			s.sent.Add(1)
		}
	}
}

func (s *stream) receive(t *testing.T, to servetest.User) {
	err := to.Handle(t.Context(), func(_ context.Context, letter *client.Letter) error {
		if !t.Failed() {
			assert.Equal(t, strconv.FormatInt(s.received.Load(), 10), string(letter.Data))
		}
		s.received.Add(1)
		return nil
	})
	if t.Context().Err() == nil {
		t.Errorf("a client has ended: %v", err)
	}
}

// awaitProgress waits until all letters that have been sent so far, and some more, have arrived.
func (tr *traffic) awaitProgress() {
	tr.t.Helper()
	for _, s := range tr.streams {
		goal := s.sent.Load() + 20
		servetest.Eventually(tr.t, "the letters arrive", func() bool { return s.received.Load() >= goal || tr.t.Failed() })
	}
	if tr.t.Failed() {
		tr.t.FailNow()
	}
}
