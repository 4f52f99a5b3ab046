// Package request tracks a client's requests to its relay until they are answered, across
// reconnects. It does no I/O: a session takes requests with Table.Next and reports their answers.
package request

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
)

// MaxOpen is how many callers may wait for an answer at a time.
const MaxOpen = 12

// ErrTooLarge is client.ErrTooLarge.
var ErrTooLarge = errors.New("client: message too large")

// Body returns the body of a request that has one string field.
func Body(verb, field, value string) []byte {
	b := frame.AppendText([]byte(`{"t":`), verb)
	b = frame.AppendText(append(b, ','), field)
	return append(frame.AppendText(append(b, ':'), value), '}')
}

// A Callback receives the answer to a request. It usually runs on the goroutine that reads from
// the connection, so it must not block.
type Callback func(*frame.Response, error)

// A Call is a request that has no answer yet. Its fields must not be modified.
type Call struct {
	Number int64
	ID     [16]byte // ID is the frame's ID, so that an ERROR about the frame is an answer too.
	Body   []byte   // Body is an object of spec json.md, without the number.

	resend bool // resend is set if the call is sent again on the next connection.
	done   Callback
}

// A Table holds the requests that have no answer, and the order in which to send them. It is safe
// for concurrent use.
type Table struct {
	Retry retry.Policy // Retry is the policy of RetryLater. Set it before the Table is used.

	slots chan struct{} // Reserve takes one of the slots.
	work  chan struct{} // work has a capacity of one, and is signaled when Next may have something.
	done  chan struct{} // done is closed by Close.

	mu     sync.Mutex
	last   int64 // last is the highest number so far.
	open   map[int64]*Call
	queue  []*Call // queue has the calls not yet sent on this connection. Some may have ended.
	online bool
	ended  int // ended counts the connections that have ended.
	closed error
}

// NewTable returns an empty Table that is offline.
func NewTable() *Table {
	return &Table{
		slots: make(chan struct{}, MaxOpen), work: make(chan struct{}, 1), done: make(chan struct{}),
		open: make(map[int64]*Call),
	}
}

// Do sends a request and waits for the answer. The error is that of Settle, Fail or Close,
// ErrTooLarge, or ctx.Err().
//
// While there is no connection, Do waits for one. A request that is unanswered when its connection
// ends is sent again on the next, so it must be idempotent.
func (t *Table) Do(ctx context.Context, body []byte) (*frame.Response, error) {
	release, err := t.Reserve(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	type result struct {
		answer *frame.Response
		err    error
	}
	results := make(chan result, 1)
	c, err := t.add(body, true, func(r *frame.Response, err error) { results <- result{r, err} })
	if err != nil {
		return nil, err
	}
	select {
	case r := <-results:
		return r.answer, r.err
	case <-ctx.Done():
	}
	if wasOpen, _ := t.remove(c); wasOpen {
		return nil, ctx.Err()
	}
	r := <-results // The call was answered just now.
	return r.answer, r.err
}

// Reserve waits for one of the MaxOpen slots.
func (t *Table) Reserve(ctx context.Context) (release func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case t.slots <- struct{}{}:
		return func() { <-t.slots }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.done:
		return nil, t.closed
	}
}

// Post queues a request for the current connection only. done, which may be nil, is called at most
// once, and not at all if the request is withdrawn, or there is no connection, or that ends first.
func (t *Table) Post(body []byte, done Callback) (*Call, error) {
	if done == nil {
		done = func(*frame.Response, error) {}
	}
	return t.add(body, false, done)
}

// RetryLater reports whether a request of Post that has failed with err should be made again. If so, it calls
// again after a pause, unless the connection has ended by then.
func (t *Table) RetryLater(outage *retry.Outage, err error, again func()) bool {
	pause, ok := t.Retry.Next(outage, err)
	if !ok {
		return false
	}
	ended := t.endedConnections()
	time.AfterFunc(pause, func() {
		if t.endedConnections() == ended {
			again()
		}
	})
	return true
}

func (t *Table) endedConnections() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ended
}

func (t *Table) add(body []byte, resend bool, done Callback) (*Call, error) {
	c := &Call{Body: body, resend: resend, done: done}
	_, _ = rand.Read(c.ID[:]) // Read never fails.
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.closed != nil:
		return nil, t.closed
	case len(body) > frame.MaxRequest-len(`,"req":`)-len("9223372036854775807"):
		return nil, ErrTooLarge
	case !resend && !t.online:
		return c, nil
	}
	t.last++
	c.Number = t.last
	t.open[c.Number] = c
	if t.online {
		t.queue = append(t.queue, c)
		t.signal()
	}
	return c, nil
}

func (t *Table) signal() { chans.Signal(t.work) }

// Connect starts a connection, and queues the unanswered requests in their original order.
func (t *Table) Connect() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.online = true
	for _, c := range t.open {
		t.queue = append(t.queue, c)
	}
	slices.SortFunc(t.queue, func(a, b *Call) int { return cmp.Compare(a.Number, b.Number) })
	t.signal()
}

// Disconnect ends a connection, and drops the requests of Post.
func (t *Table) Disconnect() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.online, t.queue = false, nil
	t.ended++
	for n, c := range t.open {
		if !c.resend {
			delete(t.open, n)
		}
	}
}

// Online reports whether there is a connection.
func (t *Table) Online() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.online
}

// Len returns the number of unanswered requests, and the length of the queue.
func (t *Table) Len() (open, queued int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.open), len(t.queue)
}

// Next waits for the next request to send. It fails only if there is none and ctx is done.
func (t *Table) Next(ctx context.Context) (*Call, error) {
	for {
		if c := t.pop(); c != nil {
			return c, nil
		}
		if err := chans.Await(ctx, t.work); err != nil {
			return nil, err
		}
	}
}

func (t *Table) pop() *Call {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.queue) > 0 {
		c := t.queue[0]
		t.queue = t.queue[1:]
		if t.open[c.Number] == c {
			return c
		}
	}
	return nil
}

// Withdraw forgets a call, which may be nil. It reports whether the call was still queued, in which
// case there is nothing to undo at the relay.
func (t *Table) Withdraw(c *Call) bool {
	if c == nil {
		return false
	}
	_, wasQueued := t.remove(c)
	return wasQueued
}

func (t *Table) remove(c *Call) (wasOpen, wasQueued bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if wasOpen = t.open[c.Number] == c; wasOpen {
		delete(t.open, c.Number)
	}
	i := slices.Index(t.queue, c)
	if i >= 0 {
		t.queue = slices.Delete(t.queue, i, i+1)
	}
	return wasOpen, i >= 0
}

// Settle ends the call with the given number, if it is open.
func (t *Table) Settle(number int64, r *frame.Response, err error) {
	t.mu.Lock()
	c := t.open[number]
	delete(t.open, number)
	t.mu.Unlock()
	if c != nil {
		c.done(r, err)
	}
}

// Fail ends the call whose frame has the given ID, if it is open.
func (t *Table) Fail(id [16]byte, err error) {
	t.mu.Lock()
	var number int64
	for n, c := range t.open {
		if c.ID == id {
			number = n
		}
	}
	t.mu.Unlock()
	t.Settle(number, nil, err)
}

// Close fails all open and later requests with err. It may be called only once.
func (t *Table) Close(err error) {
	t.mu.Lock()
	open := t.open
	t.closed, t.open, t.queue = err, nil, nil
	t.mu.Unlock()
	close(t.done)
	for _, c := range open {
		c.done(nil, err)
	}
}
