package mesh

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func TestMessageDoesNotOvertakeASlowFailureOfThePolicy(t *testing.T) {
	for delay, want := range map[time.Duration][]string{time.Second: {"one"}, 0: {"two", "one"}} {
		bubble(t, func(t *testing.T, w *world) {
			b := w.start("b", "")
			b.stop()
			failures := 0
			bothSent := make(chan struct{})
			b.policy.Send = func(context.Context, relay.SendInfo) error {
				if failures == 2 { // the relay asks twice
					return nil
				}
				failures++
				<-bothSent // If the refusal came first, the sender's relay would refuse the second message as out of turn.
				time.Sleep(delay)
				return errors.New("the database is down")
			}
			b.run("")
			a := w.start("a", "b")
			settle()
			alice, bob := a.attach(testenv.NumberedIdentity(1)), b.attach(testenv.NumberedIdentity(2))
			alice.text(bob.id, "one")
			alice.text(bob.id, "two")
			synctest.Wait()
			close(bothSent)
			require.Contains(t, alice.hears(5*time.Second), "one:4 internal")
			alice.text(bob.id, "one")
			require.Equal(t, want, bob.hears(time.Second))
		})
	}
}
