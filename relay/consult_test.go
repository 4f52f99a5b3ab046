package relay

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lateAnswers are what a hook may return when it gives up.
var lateAnswers = []error{nil, os.ErrDeadlineExceeded}

func TestAnswerAtTheDeadlineIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, &Server{}, words{})
		b.init()
		// Like a database driver, this hook copies the deadline and keeps a timer of its own.
		hook := func(ctx context.Context, answer error) error {
			deadline, _ := ctx.Deadline()
			time.Sleep(time.Until(deadline))
			return answer
		}
		for i := range 200 { // the two timers fire in either order
			r := consult(t.Context(), b.Server, "words", hook, lateAnswers[i%len(lateAnswers)])
			require.NotNil(t, r)
			require.Equal(t, CodeOverloaded, r.Code)
		}
	})
}

// A slowToCancel context has ended, but has not told the contexts derived from it yet.
type slowToCancel struct {
	context.Context
	err error
}

func (c *slowToCancel) Err() error { return c.err }

func TestAnswerAfterTheConnectionEndedIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, &Server{}, words{})
		b.init()
		for _, answer := range lateAnswers {
			connection := &slowToCancel{Context: context.Background()}
			r := consult(connection, b.Server, "words", func(_ context.Context, answer error) error {
				connection.err = context.Canceled
				return answer
			}, answer)
			require.NotNil(t, r)
			require.Equal(t, CodeGoingAway, r.Code)
		}
	})
}
