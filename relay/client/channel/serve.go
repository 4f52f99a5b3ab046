package channel

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

// The limits on the calls that one Serve runs at a time. Further calls are refused.
const (
	maxRunningCalls, maxRunningCallsPerPeer = 4096, 256
	maxRunningBytes, maxRunningBytesPerPeer = 128 << 20, 32 << 20 // These limit the size of the calls' requests.
)

// A Handler answers a call from the given key. It is called concurrently, and may keep request. ctx is
// done when the caller gives up, the channel fails or the Listener is closed. The text of an error is
// sent to the caller.
type Handler func(ctx context.Context, from crypto.PublicKey, request []byte) (response []byte, err error)

// Serve accepts channels and answers the calls on them (see [Mux.Call]) until the Listener ends. It
// then waits for the running handlers and returns the reason, which is net.ErrClosed after Close. To let
// the running calls finish, use [client.Client.Shutdown] instead.
//
// It runs up to 256 calls with 32 MiB of requests for each peer, and 4,096 with 128 MiB in total.
// Others fail with [ErrBusy].
func (l *Listener) Serve(h Handler) error {
	if h == nil {
		return errors.New("channel: Serve requires a handler")
	}
	quota := &callQuota{peerCalls: make(peerCounts), peerBytes: make(peerCounts)}
	work := l.acceptor.work
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		c, err := l.next(context.Background())
		if err != nil {
			return err
		}
		s := &callServer{channel: c, handler: h, quota: quota, work: work, running: make(map[uint64]context.CancelFunc)}
		s.lastUsed = time.Now()
		work.Callers.Enter()
		c.caller.arrived()
		wg.Go(func() {
			defer work.Callers.Leave()
			s.serve(l.life, &l.acceptor.servers)
		})
	}
}

// A callQuota counts the running calls and the sizes of their requests.
type callQuota struct {
	mu                   sync.Mutex
	calls, bytes         int
	peerCalls, peerBytes peerCounts
}

// take counts a call, unless that would exceed a limit.
func (q *callQuota) take(peer crypto.PublicKey, size int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.calls >= maxRunningCalls || q.bytes+size > maxRunningBytes ||
		q.peerCalls[peer] >= maxRunningCallsPerPeer || q.peerBytes[peer]+size > maxRunningBytesPerPeer {
		return false
	}
	q.add(peer, 1, size)
	return true
}

func (q *callQuota) release(peer crypto.PublicKey, size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(peer, -1, -size)
}

func (q *callQuota) add(peer crypto.PublicKey, calls, bytes int) {
	q.calls, q.bytes = q.calls+calls, q.bytes+bytes
	q.peerCalls.add(peer, calls)
	q.peerBytes.add(peer, bytes)
}

// A callServer is the handler's end of a channel for calls.
type callServer struct {
	channel   *Channel
	handler   Handler
	quota     *callQuota
	work      *drain.Work
	handlers  sync.WaitGroup
	announced sync.Once // see announceEnd

	mu       sync.Mutex
	running  map[uint64]context.CancelFunc
	lastUsed time.Time // when a call last ended, or the channel was opened
}

// serve runs calls until the channel ends or ctx is done.
func (s *callServer) serve(ctx context.Context, set *serverSet) {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		s.handlers.Wait()
		_ = s.channel.Close()
	}()
	dismissed := set.add(ctx, s)
	s.handlers.Go(func() {
		select {
		case <-s.work.Handlers.Closed():
			s.endAtShutdown(ctx)
		case <-dismissed:
			s.giveWay(ctx)
		case <-ctx.Done():
		}
	})
	var lastID uint64
	for {
		message, err := s.channel.Receive(ctx)
		if err != nil {
			return
		}
		switch call, ok := protocol.DecodeCall(message); {
		case ok && call.Kind == protocol.CallRequest && call.ID > lastID:
			lastID = call.ID
			s.start(ctx, call)
		case ok && call.Kind == protocol.CallCancel:
			s.cancel(call.ID)
		default:
			s.channel.abort(protocol.Violation, errViolation)
			return
		}
	}
}

func (s *callServer) start(ctx context.Context, call protocol.Call) {
	peer := s.channel.Peer()
	if !s.quota.take(peer, len(call.Body)) {
		_ = sendCall(ctx, s.channel, &protocol.Call{Kind: protocol.CallRefusal, ID: call.ID})
		return
	}
	// The caller cancels a call when its own deadline passes, so sending need not watch that.
	wanted, cancel := context.WithCancel(ctx)
	s.mu.Lock()
	s.running[call.ID] = cancel
	s.mu.Unlock()
	if !s.work.Handlers.Enter() {
		s.announceEnd(ctx) // first, so that the caller knows the reason
		_ = sendCall(ctx, s.channel, &protocol.Call{Kind: protocol.CallRefusal, ID: call.ID})
		s.cancel(call.ID)
		s.quota.release(peer, len(call.Body))
		return
	}
	s.handlers.Go(func() {
		defer s.work.Handlers.Leave()
		defer s.quota.release(peer, len(call.Body))
		defer s.cancel(call.ID)
		if answer, ok := s.run(wanted, call); ok {
			_ = sendCall(wanted, s.channel, &answer) // If sending fails, nobody is waiting for the answer.
		}
	})
}

// run calls the handler. There is no answer if it failed after the caller's time had run out, since the
// caller should see its own deadline rather than a remote error.
func (s *callServer) run(ctx context.Context, call protocol.Call) (answer protocol.Call, ok bool) {
	if call.TimeLeft > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, call.TimeLeft)
		defer cancel()
	}
	response, err := s.handler(ctx, s.channel.Peer(), call.Body)
	if err == nil && len(response) > MaxCallBody {
		err = fmt.Errorf("the response has %d bytes, but the limit is %d", len(response), MaxCallBody)
	}
	if err == nil {
		return protocol.Call{Kind: protocol.CallResponse, ID: call.ID, Body: response}, true
	}
	text := err.Error()
	text = strings.ToValidUTF8(text[:min(len(text), protocol.MaxCallError)], "")
	return protocol.Call{Kind: protocol.CallError, ID: call.ID, Body: []byte(text)}, ctx.Err() == nil
}

func (s *callServer) cancel(id uint64) {
	s.mu.Lock()
	cancel := s.running[id]
	delete(s.running, id)
	s.lastUsed = time.Now()
	s.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

func (s *callServer) idleSince() (since time.Time, isIdle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastUsed, len(s.running) == 0
}
