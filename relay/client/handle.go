package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

// Messages returns an iterator over incoming letters, in order. A later call continues with
// the next letter. If several loops run at once, each letter goes to one of them.
//
// A letter is consumed, and acknowledged to the relay, when the loop body finishes with it.
// That includes break and return, but not a panic. Use [Client.Handle] if processing can fail.
// The package comment describes what happens to unconsumed letters.
//
// The final pair has a nil letter and either ctx.Err() or the error of [Client.Err].
func (c *Client) Messages(ctx context.Context) iter.Seq2[*Letter, error] {
	return func(yield func(*Letter, error) bool) {
		defer c.consumer.worker.want(1)()
		for more := true; more; {
			err := c.consumer.next(ctx, nil, func(l *Letter, _ context.Context) error {
				more = yield(l, nil)
				return nil
			})
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// Handle calls f for each incoming letter, one at a time unless [Concurrently] is given. It
// runs until f returns an error, ctx is done or the Client ends, and returns the corresponding
// error. f may call any method of the Client, and may wait in Send for a receipt.
//
// If f returns nil, the letter is consumed and acknowledged to the relay. If f fails or
// panics, the letter is the next one that Handle or Messages delivers, on this Client or the
// next with this identity. The exceptions are [RetryAfter], [ErrLater] and [ErrDiscarded], after which Handle
// continues with another letter.
//
// With Config.Standby or SharedIdentity, the context of f is cancelled when the Client loses the primary role or its
// connection, since another Client may then get the letter. If f then returns an error, the letter stays at the
// relay, and Handle continues. If f returns nil, the letter still counts as consumed. If a connection goes silent,
// the Client notices the loss only when its heartbeat fails.
//
// With Config.Pool, an error or a panic of f counts as a failed attempt, and does not end Handle. The job is
// delivered again, to any worker, after 1 s, 4 s, 16 s and so on up to an hour, until it has used up its attempts
// (see [MaxAttempts]). The context of f is cancelled only when the connection or ctx ends. An error that f returns
// after the cancellation does not count as a failed attempt.
//
// Since Handle often runs on a goroutine of its own, it also logs its error, unless ctx is done or the Client was closed.
func (c *Client) Handle(ctx context.Context, f func(context.Context, *Letter) error, options ...HandleOption) error {
	err := c.handle(ctx, f, options)
	if ctx.Err() == nil && !errors.Is(c.Err(), ErrClosed) {
		c.logger.Warn("client: Handle has returned, so letters are not handled until it is called again", "err", err)
	}
	return err
}

func (c *Client) handle(ctx context.Context, f func(context.Context, *Letter) error, options []HandleOption) error {
	o := handleOptions{workers: 1, repeats: 1}
	for _, set := range options {
		set(&o)
	}
	if o.repeats < 1 {
		return fmt.Errorf("client: invalid MayRepeat(%d): it must be at least 1, for the letter that is being handled", o.repeats)
	}
	consumer := *c.consumer
	switch {
	case o.attempts == nil:
	case !c.mode.IsWorker():
		return errors.New("client: MaxAttempts requires Config.Pool; otherwise check Letter.Attempt, and return ErrDiscarded")
	case *o.attempts < 1:
		return fmt.Errorf("client: invalid MaxAttempts(%d): it must be at least 1", *o.attempts)
	default:
		consumer.maxAttempts = *o.attempts
	}
	consumer.unwritten = o.repeats - max(o.workers, 1)
	if consumer.unwritten > 0 {
		defer c.seen.Flush()
	}
	if c.mode.StandsBy() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel() // This releases the contexts of the tenures.
	}
	if c.mode.IsWorker() {
		f = recovering(f)
		context.AfterFunc(ctx, consumer.worker.want(max(o.workers, o.repeats)))
	}
	tenures := &tenureContexts{parent: ctx}
	handle := func(l *Letter, tenure context.Context) error {
		var running atomic.Int32
		running.Add(1)
		defer running.Add(-1)
		if !c.mode.StandsBy() || tenure == nil {
			return f(withHandlers(ctx, &running), l)
		}
		err := f(withHandlers(tenures.get(tenure), &running), l)
		_, isRetry := errors.AsType[retryError](err)
		isInterrupted := tenure.Err() != nil || c.mode.IsWorker() && ctx.Err() != nil
		if isInterrupted && (endsHandle(err) || c.mode.IsWorker() && isRetry) {
			return errTakenBack
		}
		return err
	}
	if o.workers <= 1 {
		return consumer.loop(ctx, nil, handle)
	}
	return consumer.runPool(ctx, o.workers, handle)
}

// A HandleOption changes how letters are handled.
type HandleOption func(*handleOptions)

type handleOptions struct {
	workers, repeats int
	attempts         *int
}

// Concurrently makes Handle call its function for up to n letters at once. Letters from the same sender are still
// handled one at a time, in order. After an error, Handle starts no more calls, and returns the error when the
// running ones have finished. A panic in the function terminates the program. With Config.Pool, n jobs run at once
// even if they have the same sender, but at most 256 jobs or 8 MiB.
func Concurrently(n int) HandleOption { return func(o *handleOptions) { o.workers = n } }

// MayRepeat accepts that up to n letters are handled again after a crash, including those whose handlers were running.
// In return, their IDs share a write to the Store, within 100 ms. No letter is acknowledged before it has been handled.
// By default, and if n is no more than the argument of [Concurrently], only the running ones can repeat.
//
// With Config.Pool, the worker holds up to n jobs, which saves a round trip for each. Other workers cannot take the
// jobs that it holds, so use MayRepeat only for short jobs.
func MayRepeat(n int) HandleOption { return func(o *handleOptions) { o.repeats = n } }

// RetryAfter returns an error with which the function passed to [Client.Handle] asks to get the same letter again
// after a delay, with a higher Letter.Attempt. Later letters from the same sender wait behind it, while letters from
// other senders are handled. All the waiting letters stay unacknowledged at the relay, so after a restart they are
// delivered without the delay. The wait ends early at the letter's deadline. With Config.Pool, the relay enforces the
// delay, no other job waits, and the attempt counts towards [MaxAttempts].
//
// If the delay is negative or exceeds 7 days, RetryAfter returns an ordinary error, which ends Handle.
func RetryAfter(delay time.Duration) error {
	if delay < 0 || delay > outbox.RetryTime {
		return fmt.Errorf("client: invalid delay %v for RetryAfter: it must be between 0 and 7 days", delay)
	}
	return retryError(delay)
}

type retryError time.Duration

func (e retryError) Error() string {
	return fmt.Sprintf("client: the handler wants this letter again in %v", time.Duration(e))
}

// endsHandle reports whether the result of a handler makes Handle return.
func endsHandle(err error) bool {
	_, isRetry := errors.AsType[retryError](err)
	return err != nil && err != errTakenBack && !isRetry && !errors.Is(err, ErrLater) && !errors.Is(err, ErrDiscarded)
}

// A letterFunc handles a letter. tenure is that of its inbound.Arrival.
type letterFunc func(l *Letter, tenure context.Context) error

// A consumer passes queued letters to the application, and acts on the results.
type consumer struct {
	in      *inbound.Queue
	count   *counters
	notices *noticeWorker
	worker  *poolWorker // worker is nil without Config.Pool.
	logger  *slog.Logger

	unwritten   int // unwritten is how many consumed letters may be missing from the Store.
	maxAttempts int // maxAttempts is how often a job is tried.
}

// runPool calls f from several goroutines until one of them fails.
func (c *consumer) runPool(ctx context.Context, workers int, f letterFunc) error {
	var pool *inbound.Pool
	if c.worker == nil { // A worker needs no pool, since jobs have no order.
		pool = new(inbound.Pool)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	errs := make(chan error, 2*workers)
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			errs <- c.loop(ctx, pool, func(l *Letter, tenure context.Context) error {
				err := f(l, tenure)
				if endsHandle(err) && c.worker == nil {
					errs <- err
					stop() // The other loops must stop before the letter is requeued.
				}
				return err
			})
		})
	}
	running.Wait()
	return <-errs
}

// loop calls next until it fails.
func (c *consumer) loop(ctx context.Context, pool *inbound.Pool, f letterFunc) error {
	for {
		if err := c.next(ctx, pool, f); err != nil {
			return err
		}
	}
}

// next calls f with the next letter, and acknowledges, skips or requeues it depending on the
// result. pool may be nil.
func (c *consumer) next(ctx context.Context, pool *inbound.Pool, f letterFunc) error {
	a, err := c.in.Take(ctx, pool)
	if err != nil {
		return err
	}
	finish := c.in.PutBack
	defer func() {
		finish(a)
		c.in.Release(pool, a)
		c.worker.returnUnwanted()
	}()
	if a.Late {
		c.count.drop(a.Frame.Sender, ErrDeadline)
		// A late job must not occupy a place in the window. Otherwise late jobs would be processed more slowly than
		// others, and a backlog of them might never end.
		c.worker.setAside(a)
		finish = func(a *inbound.Arrival) {
			c.in.Discard(a, inbound.WindowLetters) // The write can wait, since the letter would be late again after a crash.
			c.notices.discard(a, notice{id: a.Frame.ID, late: true})
		}
		return nil
	}
	if c.worker != nil && a.Attempt > c.maxAttempts {
		finish = func(a *inbound.Arrival) { c.fail(a, errWorkerLost) }
		return nil
	}
	letter := *letterOf(a) // The application may keep and modify this copy.
	letter.Attempt = a.Attempt
	err = callHandler(f, &letter, a.Tenure)
	delay, isRetry := errors.AsType[retryError](err)
	switch {
	case err == nil:
		finish = func(a *inbound.Arrival) { c.in.Consume(a, c.unwritten) }
	case err == errTakenBack: // PutBack leaves the letter to the relay, unless the relay has delivered it again.
	case c.worker != nil && (isRetry || endsHandle(err)):
		finish = func(a *inbound.Arrival) { c.fail(a, err) }
	case isRetry:
		finish = func(a *inbound.Arrival) { c.in.Postpone(a, time.Duration(delay)) }
	case errors.Is(err, ErrLater):
		finish = func(a *inbound.Arrival) {
			c.in.Forget(a)
			a.Skip()
		}
	case errors.Is(err, ErrDiscarded):
		finish = func(a *inbound.Arrival) {
			c.in.Discard(a, c.unwritten)
			c.notices.sender.flush(c.notices.discard(a, notice{id: a.Frame.ID}))
		}
	default:
		return err
	}
	return nil
}
