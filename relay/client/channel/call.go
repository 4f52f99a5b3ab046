package channel

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

// MaxCallBody is the size of the largest request or response, just under 1 MiB.
const MaxCallBody = protocol.MaxCallBody

// callerIdle is how long a channel is kept without calls.
const callerIdle = time.Minute

// Call sends a request to the holder of key, whose [Listener.Serve] handles service, and waits for the
// response. Calls to the same key and service share a channel, and run concurrently. The deadline and
// cancellation of ctx reach the handler.
//
// The handler runs at most once. If it returns an error, Call returns a [*RemoteError]. Any other error
// wraps [ErrNotDelivered] or [ErrOutcomeUnknown], together with its cause.
//
// A peer that has vanished looks like one that is reconnecting, so a call on the existing channel
// waits until it runs again ([ErrRestarted]), ctx is done or Options.Timeout has passed. Later calls dial
// again. If the peer refuses the call because it is shutting down, Call dials once more, to reach another replica.
func (m *Mux) Call(ctx context.Context, key crypto.PublicKey, service string, request []byte) ([]byte, error) {
	if len(request) > MaxCallBody {
		return nil, fmt.Errorf("%w: %w: %d bytes, but the limit is %d", ErrNotDelivered, ErrTooLarge, len(request), MaxCallBody)
	}
	if !m.work.Sends.Enter() {
		return nil, fmt.Errorf("%w: %w", ErrNotDelivered, client.ErrClosed)
	}
	defer m.work.Sends.Leave()
	response, err := m.caller.call(ctx, Addr{key, service}, request)
	if errors.Is(err, errGoingAway) {
		return m.caller.call(ctx, Addr{key, service}, request)
	}
	return response, err
}

// A caller keeps one channel for the calls to each service.
type caller struct {
	table *table
	dial  func(context.Context, crypto.PublicKey, string) (*Channel, error)

	mu      sync.Mutex
	current map[Addr]*sharedChannel // the ones that new calls use
}

// A sharedChannel is a callChannel, or the attempt to dial one, and the count of its users.
type sharedChannel struct {
	addr   Addr
	dialed chan struct{} // closed when calls or err is set
	calls  *callChannel
	err    error

	// Guarded by caller.mu.
	users    int
	lastUsed time.Time
	close    context.CancelFunc
}

func newCaller(t *table, dial func(context.Context, crypto.PublicKey, string) (*Channel, error)) *caller {
	return &caller{table: t, dial: dial, current: make(map[Addr]*sharedChannel)}
}

func (c *caller) call(ctx context.Context, addr Addr, request []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotDelivered, err)
	}
	s := c.acquire(addr)
	defer c.release(s)
	if err := chans.Await(ctx, s.dialed); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotDelivered, err)
	}
	if s.err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotDelivered, s.err)
	}
	return s.calls.call(ctx, request)
}

func (s *sharedChannel) isDialed() bool { return chans.Poll(s.dialed) }

// usable reports whether a new call has a chance on s.
func (s *sharedChannel) usable() bool {
	return !s.isDialed() || s.err == nil && s.calls.channel.reachable()
}

func (c *caller) acquire(addr Addr) *sharedChannel {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.current[addr]
	if s != nil && !s.usable() {
		c.retire(s)
		s = nil
	}
	if s == nil {
		c.makeRoom()
		ctx, cancel := context.WithCancel(context.Background())
		s = &sharedChannel{addr: addr, dialed: make(chan struct{}), close: cancel}
		c.current[addr] = s
		go c.run(ctx, s)
	}
	s.users++
	return s
}

func (c *caller) release(s *sharedChannel) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.users--
	s.lastUsed = time.Now()
	if c.current[s.addr] != s || s.users == 0 && !s.isDialed() {
		c.retire(s)
	}
}

// retire keeps new calls away from s, and closes it unless it is in use. The caller holds mu.
func (c *caller) retire(s *sharedChannel) {
	if c.current[s.addr] == s {
		delete(c.current, s.addr)
	}
	if s.users == 0 {
		s.close()
	}
}

// run dials the channel of s, and keeps it until it fails or ctx is done.
func (c *caller) run(ctx context.Context, s *sharedChannel) {
	retire := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.retire(s)
	}
	defer retire()
	channel, err := c.dial(ctx, s.addr.Key, s.addr.Service)
	if err != nil {
		s.err = err
		close(s.dialed)
		return
	}
	s.calls = newCallChannel(channel)
	close(s.dialed)

	// All calls have been answered or given up, so there is nothing left to deliver.
	defer context.AfterFunc(ctx, channel.Abort)()
	go s.calls.readAnswers(retire)
	for delay := callerIdle; ; {
		select {
		case <-time.After(delay):
			delay = c.retireIdle(s)
		case <-s.calls.failed:
			return
		}
	}
}

// retireIdle retires s if it has been unused for long enough, and returns when to check again.
func (c *caller) retireIdle(s *sharedChannel) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.users == 0 {
		if left := callerIdle - time.Since(s.lastUsed); left > 0 {
			return left
		}
		c.retire(s)
	}
	return callerIdle
}
