package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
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
			r := consult(t.Context(), b.Server, "words", hookSend, hook, lateAnswers[i%len(lateAnswers)])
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
			r := consult(connection, b.Server, "words", hookClaim, func(_ context.Context, answer error) error {
				connection.err = context.Canceled
				return answer
			}, answer)
			require.NotNil(t, r)
			require.Equal(t, CodeGoingAway, r.Code)
		}
	})
}

func TestOnlyAFailedCallAboutAMessageIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, &Server{}, words{})
		b.init()
		calls := func(id hookID, answer error) (n int) {
			hook := func(context.Context, SendInfo) error {
				n++
				return answer
			}
			require.NotNil(t, consult(t.Context(), b.Server, "words", id, hook, SendInfo{}))
			return n
		}
		failure := errors.New("connection reset")
		require.Equal(t, 2, calls(hookSend, failure))
		require.Equal(t, 2, calls(hookPublish, failure))
		require.Equal(t, 1, calls(hookSend, &Refusal{Code: CodeDenied}))
		require.Equal(t, 1, calls(hookSend, &Refusal{Code: CodeOverloaded}))
		require.Equal(t, 1, calls(hookAuthenticate, failure), "it may count wrong passwords")
	})
}

func TestFailuresOfAHookAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := &Server{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		s.init()
		defer s.Close()
		// logOf gives the answers in each of 180 seconds.
		logOf := func(answers ...error) string {
			log.Reset()
			for range 180 {
				for _, answer := range answers {
					hook := func(context.Context, Credentials) error { return answer }
					consult(t.Context(), s, "words", hookAuthenticate, hook, Credentials{Token: "secret"})
				}
				time.Sleep(time.Second)
			}
			return log.String()
		}
		failure := fmt.Errorf("cannot look up secret: %w", os.ErrClosed)
		require.Empty(t, logOf(nil, &Refusal{Code: CodeDenied}))
		require.Regexp(t, `^.*WARN.* hook=Authenticate err=".*cannot look up \[token]: file already closed"\n$`, logOf(failure))
		require.Regexp(t, `^.*works again" hook=Authenticate failures=180\n$`, logOf(nil))
		require.Regexp(t, `^.*WARN.*\n.*works again.*\n.*WARN.*\n$`, logOf(failure, nil))
		require.Regexp(t, `^.*works again.*\n$`, logOf(nil))
	})
}
