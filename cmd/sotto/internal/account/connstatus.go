package account

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/transport"
)

// A connTracker observes a client's successive connections. It is safe for concurrent use.
type connTracker struct {
	onDial func() // if set before the first dial, it is called before each

	mu       sync.Mutex
	conn     transport.Conn // nil between connections
	past     ConnStatus     // without the bytes of conn
	answered bool           // a dial has succeeded, or has failed before its time was up
}

// ConnStatus describes the connections of an account so far.
type ConnStatus struct {
	read, written int64 // bytes on all connections so far
	Logins        int
	Durable       bool             // the relay's inbox survives a restart
	RelayKey      crypto.PublicKey // RelayKey is the key that the relay had at the latest login.
	Lost          error            // why there is no connection; nil after a login
}

// Traffic returns the bytes read and written.
func (s ConnStatus) Traffic() int64 { return s.read + s.written }

// observe returns a dialer whose connections are counted.
func (t *connTracker) observe(dial transport.Dialer) transport.Dialer {
	return func(ctx context.Context) (transport.Conn, error) {
		if t.onDial != nil {
			t.onDial()
		}
		conn, err := dial(ctx)
		t.mu.Lock()
		defer t.mu.Unlock()
		if network, _ := errors.AsType[net.Error](err); ctx.Err() == nil && (network == nil || !network.Timeout()) {
			t.answered = true
		}
		if err != nil {
			return nil, err
		}
		t.conn = conn
		return conn, nil
	}
}

func (t *connTracker) connected(r handshake.Relay) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.past.Logins++
	t.past.RelayKey = r.Key
	t.past.Durable, t.past.Lost = r.Features&handshake.FeatureDurable != 0, nil
}

func (t *connTracker) disconnected(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.past = t.statusLocked()
	t.conn, t.past.Lost = nil, err
}

func (t *connTracker) status() ConnStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.statusLocked()
}

// isSilent reports whether there is a connection, and nothing has ever been read.
func (t *connTracker) isSilent() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.conn != nil && t.statusLocked().read == 0
}

// isUnanswered reports whether no attempt to connect has had an answer, not even a refusal.
func (t *connTracker) isUnanswered() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.answered
}

func (t *connTracker) statusLocked() ConnStatus {
	s := t.past
	read, written := deadline.Progress(t.conn)
	s.read += read
	s.written += written
	return s
}
