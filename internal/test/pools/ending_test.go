package pools

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// slowLink is so slow that a notice takes longer than the one second for which a handler waits.
var slowLink = relaytest.Faults{Delay: 600 * time.Millisecond}

// The relay must have read the answer when the call returns, so a link that loses what follows changes nothing.
func TestEndingWorkerWaitsUntilTheRelayHasItsAnswers(t *testing.T) {
	endings := map[string]func(*peer) error{
		"Close":    func(p *peer) error { return p.Close() },
		"Shutdown": func(p *peer) error { return p.Shutdown(context.Background()) },
	}
	for name, end := range endings {
		for _, result := range []error{nil, client.ErrDiscarded, assert.AnError} {
			t.Run(fmt.Sprint(name, " after ", result), func(t *testing.T) {
				atOneRelay(t, func(w *world) {
					returned := make(chan struct{})
					k := w.worker(func(context.Context, *client.Letter) error {
						defer close(returned)
						return result
					}, client.MaxAttempts(1))
					k.link.Set(slowLink, slowLink)
					w.send(w.producer(), "a")
					<-returned
					time.Sleep(time.Millisecond)
					require.NoError(w, end(k))
					k.link.Cut()

					w.worker(succeed)
					time.Sleep(time.Hour)
					assert.Equal(w, []string{"a/1"}, w.ran())
				})
			})
		}
	}
}

// A worker has no Store from which it could send a notice again.
func TestNoticeIsStoredBeforeItsJobIsDiscarded(t *testing.T) {
	inBoth(t, func(w *world) {
		w.worker(func(context.Context, *client.Letter) error {
			time.Sleep(time.Second)
			return client.ErrDiscarded
		})
		p := w.connect(client.Config{Identity: w.sender})
		w.send(p, "a")
		p.link.Set(relaytest.Faults{}, relaytest.Faults{Delay: 10 * time.Second})
		time.Sleep(2 * time.Second)
		assert.Zero(w, w.stored(relay.RealmBrep))
		notices, _, err := w.server().Inbox.Count(w.Context(), relay.KeyAddress(w.sender.Public()))
		require.NoError(w, err)
		assert.Equal(w, 1, notices)
	})
}

func TestJobDoesNotRunAgainWhileItsNoticeFails(t *testing.T) {
	for result, dead := range map[error]int{client.ErrDiscarded: 0, assert.AnError: 1} {
		atOneRelay(t, func(w *world) {
			k := w.worker(func(context.Context, *client.Letter) error {
				time.Sleep(time.Second)
				return result
			}, client.MaxAttempts(1))
			p := w.producer()
			w.send(p, "a")
			synctest.Wait()
			w.worker(succeed)
			require.NoError(w, p.Close()) // so that the notice must be stored
			w.calls.failing.Store(true)
			time.Sleep(10 * time.Minute)
			w.calls.failing.Store(false)
			time.Sleep(20 * time.Minute)
			assert.Equal(w, []string{"a/1"}, w.ran())
			assert.Len(w, w.deadLetters(k), dead)
			assert.Zero(w, w.stored(relay.RealmBrep))
		})
	}
}

func TestFinishedJobOutlastsAShortLifetimeOfLetters(t *testing.T) {
	atOneRelay(t, func(w *world) {
		w.limits.InboxTTL = time.Minute
		w.restart()
		k, p := w.worker(succeed), w.producer()
		require.NoError(w, w.await(p, "a", client.IdempotencyKey("a")))
		require.NoError(w, k.Close())
		time.Sleep(time.Hour)
		w.worker(succeed)
		require.NoError(w, w.await(p, "a", client.IdempotencyKey("a")))
		assert.Equal(w, []string{"a/1"}, w.ran())
	})
}

// At a slowReleaseNode, Release returns a minute after it has taken effect.
type slowReleaseNode struct{ *clustertest.Node }

func (n slowReleaseNode) Inbox() inbox.Store { return slowReleaseStore{n.Node.Inbox()} }

type slowReleaseStore struct{ inbox.Store }

func (s slowReleaseStore) Release(ctx context.Context, to inbox.Address, seqs ...uint64) error {
	defer time.Sleep(time.Minute)
	return s.Store.Release(ctx, to, seqs...)
}

func TestOtherNodeCannotTakeAJobThatIsBeingBuried(t *testing.T) {
	inCluster(t, func(w *world) {
		w.hasSlowRelease = true
		w.restart()
		k := w.worker(fail, client.MaxAttempts(1))
		w.clients++ // so that the next worker uses the other node
		w.send(w.producer(), "a")
		time.Sleep(time.Second)
		w.worker(succeed)
		time.Sleep(time.Hour)
		assert.Equal(w, []string{"a/1"}, w.ran())
		assert.Len(w, w.deadLetters(k), 1)
	})
}
