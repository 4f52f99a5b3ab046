package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// closeDuringNotice closes a sender while its Trace.Settled reports a discard, and runs hook. It returns how long Close took,
// and whether the next client of that identity gets the notice again.
func closeDuringNotice(t *testing.T, hook func(ended <-chan struct{})) (took time.Duration, isRepeated bool) {
	pair, id := relaytest.NewPair(t, nil), testenv.Identity(t)
	go pair.Bob.Handle(t.Context(), func(context.Context, *client.Letter) error { return client.ErrDiscarded })
	connect := func(trace *client.Trace) *client.Client {
		c, err := client.New(t.Context(), &client.Config{Identity: id, Dial: pair.Dial, Trace: trace})
		require.NoError(t, err)
		return c
	}
	reporting := make(chan (<-chan struct{}))
	first := connect(&client.Trace{Settled: func(crypto.PublicKey, client.Receipt, error) { hook(<-reporting) }})
	_, err := first.Send(t.Context(), pair.Bob.Key(), client.Text("job"), client.NoWait(), client.Until(client.Read))
	require.NoError(t, err)
	reporting <- first.Done()
	began := time.Now()
	require.NoError(t, first.Close())
	took = time.Since(began)

	next := connect(&client.Trace{Revoked: func(crypto.PublicKey, client.Receipt, error) { isRepeated = true }})
	synctest.Wait()
	require.NoError(t, next.Close())
	return took, isRepeated
}

func TestCloseAcknowledgesTheNoticeThatIsBeingReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, isRepeated := closeDuringNotice(t, func(<-chan struct{}) { time.Sleep(10 * time.Millisecond) })
		require.False(t, isRepeated)
	})
}

func TestCloseEndsAHookThatWaitsForTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		took, _ := closeDuringNotice(t, func(ended <-chan struct{}) {
			select {
			case <-ended:
			case <-time.After(time.Minute):
			}
		})
		require.LessOrEqual(t, took, time.Second)
	})
}
