package channel

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

// maxOpenCalls bounds the calls on one channel. Further callers wait.
const maxOpenCalls = 128

// A callChannel is the caller's end of a channel for calls. It matches answers with requests.
type callChannel struct {
	channel *Channel
	slots   chan struct{} // one for each open call
	sending chan struct{} // a lock that keeps requests in the order of their ids
	failed  chan struct{} // closed when err is set
	err     error

	goingAway atomic.Bool // the listener is shutting down, or needs the channel's place

	mu     sync.Mutex
	lastID uint64
	open   map[uint64]chan protocol.Call
}

func newCallChannel(c *Channel) *callChannel {
	return &callChannel{
		channel: c, slots: make(chan struct{}, maxOpenCalls), sending: make(chan struct{}, 1),
		failed: make(chan struct{}), open: make(map[uint64]chan protocol.Call),
	}
}

func sendCall(ctx context.Context, c *Channel, call *protocol.Call) error {
	var header [protocol.MaxCallHeader]byte
	return c.send(ctx, call.AppendHeader(header[:0]), call.Body)
}

func (c *callChannel) call(ctx context.Context, request []byte) ([]byte, error) {
	if err := c.take(ctx, c.slots); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotDelivered, err)
	}
	answers := make(chan protocol.Call, 1)
	id, err := c.sendRequest(ctx, request, answers)
	if err != nil {
		c.finish(id)
		return nil, fmt.Errorf("%w: %w", ErrNotDelivered, err)
	}
	select {
	case answer := <-answers:
		c.finish(id)
		return c.result(answer)
	case <-c.failed:
		c.finish(id)
		if len(answers) > 0 {
			return c.result(<-answers)
		}
		return nil, fmt.Errorf("channel: %w, since the call was not answered: %w", ErrOutcomeUnknown, c.err)
	case <-ctx.Done():
		go func() { // the channel may be full; keeping the slot bounds these goroutines
			_ = sendCall(context.Background(), c.channel, &protocol.Call{Kind: protocol.CallCancel, ID: id})
			c.finish(id)
		}()
		return nil, fmt.Errorf("channel: %w, since the call was not answered: %w", ErrOutcomeUnknown, ctx.Err())
	}
}

// take waits for room in a semaphore.
func (c *callChannel) take(ctx context.Context, semaphore chan struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-c.failed:
		return c.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sendRequest opens a call. Nothing was sent if it fails.
func (c *callChannel) sendRequest(ctx context.Context, request []byte, answers chan protocol.Call) (id uint64, err error) {
	if err := c.take(ctx, c.sending); err != nil {
		return 0, err
	}
	defer func() { <-c.sending }()
	c.mu.Lock()
	c.lastID++
	call := protocol.Call{Kind: protocol.CallRequest, ID: c.lastID, Body: request}
	c.open[call.ID] = answers
	c.mu.Unlock()
	if deadline, ok := ctx.Deadline(); ok {
		call.TimeLeft = max(time.Until(deadline), 1)
	}
	return call.ID, sendCall(ctx, c.channel, &call)
}

// finish forgets a call, and frees its slot.
func (c *callChannel) finish(id uint64) {
	c.mu.Lock()
	delete(c.open, id)
	c.mu.Unlock()
	<-c.slots
}

func (c *callChannel) result(answer protocol.Call) ([]byte, error) {
	switch answer.Kind {
	case protocol.CallResponse:
		return answer.Body, nil
	case protocol.CallRefusal:
		if c.goingAway.Load() {
			return nil, fmt.Errorf("%w: %w", ErrNotDelivered, errGoingAway)
		}
		return nil, fmt.Errorf("%w: %w", ErrNotDelivered, errHandlerBusy)
	}
	return nil, &RemoteError{strings.ToValidUTF8(string(answer.Body), "?")}
}

// readAnswers passes answers to their calls until the channel ends. It calls retire when new calls should use another.
func (c *callChannel) readAnswers(retire func()) {
	defer close(c.failed)
	for {
		message, err := c.channel.Receive(context.Background())
		if err == io.EOF {
			err = ErrPeerClosed
		}
		if err != nil {
			c.err = err
			c.channel.Abort()
			return
		}
		answer, ok := protocol.DecodeCall(message)
		if !ok || answer.Kind == protocol.CallRequest || answer.Kind == protocol.CallCancel {
			c.err = fmt.Errorf("%w: the service does not handle calls", errViolation)
			c.channel.abort(protocol.Violation, c.err)
			return
		}
		if answer.Kind == protocol.CallRefusal && answer.ID == protocol.AllCalls {
			c.goingAway.Store(true)
			retire()
		}
		c.mu.Lock()
		if answers := c.open[answer.ID]; answers != nil {
			delete(c.open, answer.ID)
			answers <- answer
		}
		c.mu.Unlock()
	}
}
