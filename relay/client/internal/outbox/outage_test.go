package outbox

import (
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/testenv"
)

var errInternal = errors.New("internal")

// TestRandomOutages checks that letters are stored in order, and that one fails only if the relay has stored
// a later one that was sent before the refusal had arrived.
func TestRandomOutages(t *testing.T) {
	random := testenv.Rand(t)
	for range 50 {
		synctest.Test(t, func(t *testing.T) { simulateOutages(t, random) })
	}
}

func simulateOutages(t *testing.T, random *rand.Rand) {
	const letters = 60
	var stored, failed, unavoidable []byte
	o := New(Config{
		MaxPending: Load{letters, 1 << 20},
		MaxKept:    Load{letters, 1 << 20},
		Retry:      retry.Policy{Timeout: 24 * time.Hour, IsTemporary: func(err error) bool { return err == errInternal }},
		Settled: func(_ crypto.PublicKey, r Receipt, err error) {
			if err != nil {
				failed = append(failed, r.ID[0])
			}
		},
	})
	defer o.Close(io.EOF)
	o.Rewind(true)

	type answer struct {
		id      byte
		refused bool
	}
	var answers []answer // on their way to the client, in any order
	var queued byte
	down := false
	for step := 0; queued < letters || o.all.Len() > 0; step++ {
		require.Less(t, step, 100_000, "the outbox is stuck")
		switch action := random.IntN(20); {
		case action == 0:
			down = !down
		case action == 1:
			time.Sleep(time.Second)
			synctest.Wait()
		case action < 6 && queued < letters:
			m := message(queued+1, 0)
			m.Awaited = false
			m.settled = make(chan struct{})
			w, err := o.tryAdd(t.Context(), m)
			require.NoError(t, err)
			if w.changed == nil {
				queued++
			}
		case action < 14:
			m := o.pop()
			if m == nil {
				continue
			}
			if !down {
				stored = append(stored, m.Frame.ID[0])
				for _, a := range answers {
					if a.refused {
						unavoidable = append(unavoidable, a.id)
					}
				}
			}
			answers = append(answers, answer{m.Frame.ID[0], down})
		case len(answers) > 0:
			i := random.IntN(len(answers))
			a := answers[i]
			answers = slices.Delete(answers, i, i+1)
			if a.refused {
				o.Reject([16]byte{a.id}, errInternal)
			} else {
				o.Confirm([16]byte{a.id}, Stored)
			}
		}
	}
	require.IsIncreasing(t, stored)
	require.Len(t, slices.Concat(stored, failed), letters)
	require.Subset(t, unavoidable, failed)
	require.Zero(t, o.pending)
	require.Zero(t, o.kept)
}
