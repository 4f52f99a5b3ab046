package client

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
)

// This file has what a consumer does differently in a pool (spec pools.md, "Attempts").

const defaultMaxAttempts = 10

// MaxAttempts sets how often the workers of a pool try a job. The default is ten times. After its last failed
// attempt, the job is dead: its sender gets [ErrDiscarded], and the job stays at the relay until [Client.Revive] or
// [Client.DeleteDead] is called. The option requires Config.Pool.
func MaxAttempts(n int) HandleOption { return func(o *handleOptions) { o.attempts = &n } }

// recovering returns a handler that turns the panics of f into errors.
func recovering(f func(context.Context, *Letter) error) func(context.Context, *Letter) error {
	return func(ctx context.Context, l *Letter) (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
			}
		}()
		return f(ctx, l)
	}
}

// fail reports a failed attempt to the relay, or buries the job if this was its last attempt. err is the handler's
// error, which may be a request for a retry.
func (c *consumer) fail(a *inbound.Arrival, err error) {
	c.in.Forget(a)
	if a.Attempt >= c.maxAttempts {
		c.logger.Warn("client: giving up a job; DeadLetters lists it", jobAttributes(a, err)...)
		c.notices.sender.flush(c.notices.discard(a, notice{id: a.Frame.ID, buries: true}))
		return
	}
	delay := poolwire.Backoff(a.Attempt)
	if asked, ok := errors.AsType[retryError](err); ok {
		delay = time.Duration(asked)
	} else {
		c.logger.Warn("client: a job has failed, and will be tried again", jobAttributes(a, err, "retry_in", delay)...)
	}
	if !a.Deadline.IsZero() {
		delay = max(min(delay, time.Until(a.Deadline)), 0)
	}
	a.Answer(poolwire.Fail, uint32((delay+time.Millisecond-1)/time.Millisecond))
}

// errWorkerLost stands for the error of a job that has no attempt left when it arrives.
var errWorkerLost = errors.New("its last attempt has ended with the loss of its worker, or MaxAttempts was lowered")

func jobAttributes(a *inbound.Arrival, err error, more ...any) []any {
	l := letterOf(a)
	return append([]any{"from", l.From, "id", hex.EncodeToString(l.ID[:]), "attempt", a.Attempt, "err", err}, more...)
}
