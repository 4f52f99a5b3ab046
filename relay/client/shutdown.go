package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

var errShutdownInHandler = errors.New("client: Shutdown would wait for the handler that has called it; " +
	"call it from another goroutine")

// Flush waits until the relay has answered all letters, publications and log entries that were queued before the
// call, including letters from the Store. While offline, it waits for a connection. If ctx is done first, it returns
// ctx.Err(), and the messages stay queued.
//
// If a full inbox makes no progress for two minutes, Flush stops waiting for the letters to that inbox, unless
// Config.Durable is set. The letters stay queued. Flush then returns an error that counts them and matches [ErrQuota].
//
// If messages for which no call was waiting have failed instead, since the previous Flush, the error wraps that of
// the latest. Trace.Settled reports each letter and publication. Flush may be called in a handler.
func (c *Client) Flush(ctx context.Context) error {
	reported := c.flushedFailures.Load()
	var stalled error
	err := c.whileRunning(ctx, func(ctx context.Context) (err error) {
		stalled, err = c.awaitQueue(ctx)
		return err
	})
	if err != nil {
		return err
	}
	failures := c.work.Queue.Failures()
	if failures.Count == reported {
		return stalled
	}
	c.flushedFailures.CompareAndSwap(reported, failures.Count)
	failed := fmt.Errorf("client: %d of the queued messages failed, the latest with: %w", failures.Count-reported, failures.Latest)
	return errors.Join(failed, stalled)
}

// awaitQueue waits for the queued messages. If it stops waiting for messages to a full inbox, stalled reports them.
func (c *Client) awaitQueue(ctx context.Context) (stalled, err error) {
	left, err := c.work.Queue.Wait(ctx)
	if left.Count > 0 {
		stalled = &stalledError{count: left.Count, refusal: left.Latest}
	}
	return stalled, err
}

// A stalledError reports letters that are still queued for a full inbox. It wraps the relay's refusal, but leaves out
// the refusal's text, which would advise sending the letters again.
type stalledError struct {
	count   uint64
	refusal error
}

func (e *stalledError) Error() string {
	return fmt.Sprintf("client: %d of the queued letters wait for room in an inbox that stays full; "+
		"they stay queued until the Client ends, and then in its Store, so send again only those that it has dropped", e.count)
}

func (e *stalledError) Unwrap() error { return e.refusal }

// Shutdown ends the Client without losing the work that it has accepted:
//
//  1. No more letters are passed to [Client.Handle] and [Client.Messages]; they stay at the relay, unless they are
//     ephemeral. Listeners of package channel refuse new calls as not delivered, so that callers reach another replica.
//     A worker leaves the jobs that it has not begun to the rest of its pool.
//  2. The running handlers of letters and calls finish. Everything can still be sent meanwhile.
//  3. New letters, publications, files, log entries and calls fail with [ErrClosed]. Those in progress finish.
//  4. The queued messages are flushed, callers get their answers, and the Client is closed.
//
// Handle and the other readers return ErrClosed at the end. Give Handle a context that lasts until then, since its
// handlers get that context too. Shutdown does not wait for loops over subscriptions and logs, for incoming files,
// for transfers of package files, or for channels that carry no calls. It must not be called by one of this Client's handlers.
//
// If ctx is done first, Shutdown closes the Client at once. Give it a deadline, since it waits for a connection if
// anything is queued. It returns a [*ShutdownError] if work is left, or if a queued message has failed since the
// last Flush.
func (c *Client) Shutdown(ctx context.Context) error {
	if inHandler(context.Background()) && c.work.Handlers.Running() > 0 { // otherwise the handler is another Client's
		return errShutdownInHandler
	}
	reported := c.flushedFailures.Load()
	err := c.whileRunning(ctx, c.drain)
	running := c.work.Handlers.Running() + c.work.Sends.Running()
	if running == 0 && err != nil {
		running = c.work.Callers.Running()
	}
	c.closeNow()

	left := c.work.Queue.Close()
	failures := c.work.Queue.Failures()
	failed := int(failures.Count - reported)
	if failed > 0 {
		err = cmp.Or(err, failures.Latest)
	}
	if err == nil {
		return nil
	}
	return &ShutdownError{Running: running, Stored: left.Stored, Dropped: left.Dropped + failed, Err: err}
}

// A ShutdownError says what [Client.Shutdown] or [Client.Close] could not finish.
// A message without a receipt may have arrived all the same.
type ShutdownError struct {
	Running int   // handlers, and calls such as Send, that had not returned; or else callers that lacked an answer
	Stored  int   // queued messages without a receipt that the next Client with the same Store will send
	Dropped int   // other queued messages without a receipt, and those that the relay has refused
	Err     error // Err is the context's error or that of Client.Err, or else the latest refusal.
}

func (e *ShutdownError) Error() string {
	return fmt.Sprintf("client: incomplete shutdown (unfinished handlers, calls and answers: %d, "+
		"messages left in the Store: %d, dropped: %d): %v",
		e.Running, e.Stored, e.Dropped, e.Err)
}

// Unwrap returns e.Err.
func (e *ShutdownError) Unwrap() error { return e.Err }

func (c *Client) drain(ctx context.Context) error {
	c.work.Handlers.Close()
	c.consumer.worker.stop()
	err := c.work.Handlers.Wait(ctx)
	if err != nil {
		return err
	}
	c.work.Sends.Close()
	err = c.work.Sends.Wait(ctx)
	if err != nil {
		return err
	}
	err = c.work.Callers.Wait(ctx)
	if err != nil {
		return err
	}
	stalled, err := c.awaitQueue(ctx)
	c.leavePool(ctx)
	return cmp.Or(err, stalled)
}

// whileRunning calls wait with a context that also ends with the Client, and returns why it has failed, or nil.
func (c *Client) whileRunning(ctx context.Context, wait func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.life, cancel)
	defer stop()
	err := wait(ctx)
	if err != nil {
		return cmp.Or(c.Err(), err)
	}
	return nil
}

// logDropped is called once, when the Client ends.
func (c *Client) logDropped() {
	left := c.work.Queue.Close()
	if left.Dropped > 0 {
		c.cfg.Logger.Warn("client: dropping queued messages that have no receipt; Flush and Shutdown wait for them",
			"dropped", left.Dropped, "stored", left.Stored, "reason", c.Err())
	}
}
