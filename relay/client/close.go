package client

import (
	"context"
	"time"
)

// closePatience is how long Close waits for queued messages.
const closePatience = 5 * time.Second

// Close ends the Client and unblocks all calls that wait for a receipt or a letter. To let running handlers and calls
// finish first, use [Client.Shutdown].
//
// If the Client is connected, Close waits up to 5 s for the relay to accept the queued letters, publications and log
// entries that are not in a Store. No letters are passed to the application during this wait. Close does not wait for
// files, for ephemeral letters, for messages that a call is waiting for, or for letters to a full inbox.
//
// After the wait, messages without a receipt fail with ErrClosed, or remain in the Store (see [Client.Send]). If queued messages
// are dropped or refused during Close, the error is a [*ShutdownError] that counts them. The Client is closed in any case.
//
// Close also waits up to a second to flush frames and acknowledgements that were already passed to the connection.
// Before that it closes each channel.Mux, which may take up to six seconds. If the Client is connected and has just
// joined a group, Close waits up to a second to record the membership for the identity's other devices. A connected
// worker of a pool waits up to 5 s more, until the relay has read its reports about jobs.
//
// Unconsumed letters stay at the relay. A letter that is being handled is delivered again even
// if its handler succeeds after Close, unless it is recorded in the Store before the next
// Client starts.
//
// Close returns after the Client's goroutines have exited. If the Client has already ended, it returns nil.
func (c *Client) Close() error {
	c.consumer.worker.stop()
	failedBefore := c.work.Queue.Failures().Count
	if c.requests.Online() {
		c.awaitUnstored()
		c.leavePool(c.life)
	}
	if !c.closeNow() {
		return nil
	}
	left, failures := c.work.Queue.Close(), c.work.Queue.Failures()
	closeErr := &ShutdownError{Stored: left.Stored, Dropped: left.Dropped, Err: ErrClosed}
	if failures.Count > failedBefore {
		closeErr.Dropped += int(failures.Count - failedBefore)
		closeErr.Err = failures.Latest
	}
	if closeErr.Dropped == 0 {
		return nil
	}
	return closeErr
}

func (c *Client) awaitUnstored() {
	c.receiver.in.Pause()
	c.work.Sends.Close()
	ctx, cancel := context.WithTimeout(c.life, closePatience)
	defer cancel()
	c.work.Queue.WaitForUnstored(ctx)
}

// leavePool waits until the relay has read a worker's answers, and has been told that the session ends on purpose.
// Without the wait, answers could be lost: once a write to a closed connection fails, the relay may stop reading from
// it. Other workers would then get the jobs again, and could not recognize them as repeats.
func (c *Client) leavePool(ctx context.Context) {
	conn := c.connections.Current()
	if !c.mode.IsWorker() || conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, closePatience)
	defer cancel()
	defer context.AfterFunc(conn.Context, cancel)()
	c.consumer.notices.flush(ctx)
	c.consumer.worker.leave()
	_, _ = c.Capabilities(ctx) // The response to any request shows that the earlier frames were read.
}

// closeNow ends the Client without waiting for queued messages, and reports whether it was still running.
func (c *Client) closeNow() bool {
	c.consumer.notices.awaitReport()
	c.recordGroups()
	c.channels.Close(ErrClosed)
	c.channels.Wait() // Channels need the connection to tell their peers.
	wasRunning := c.end(ErrClosed)
	<-c.done
	return wasRunning
}
