package main

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/transport"
)

// A link observes a client's successive connections. It is safe for concurrent use.
type link struct {
	onDial func() // if set before the first dial, it is called before each

	mu   sync.Mutex
	conn transport.Conn // nil between connections
	past linkStatus     // without the bytes of conn
}

type linkStatus struct {
	read, written int64 // bytes on all connections so far
	logins        int
	durable       bool  // the relay's inbox survives a restart
	lost          error // why there is no connection; nil after a login
}

func (s linkStatus) moved() int64 { return s.read + s.written }

// observe returns a dialer whose connections are counted.
func (l *link) observe(dial transport.Dialer) transport.Dialer {
	return func(ctx context.Context) (transport.Conn, error) {
		if l.onDial != nil {
			l.onDial()
		}
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.conn = conn
		return conn, nil
	}
}

func (l *link) connected(r handshake.Relay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.past.logins++
	l.past.durable, l.past.lost = r.Features&handshake.FeatureDurable != 0, nil
}

func (l *link) disconnected(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.past = l.statusLocked()
	l.conn, l.past.lost = nil, err
}

func (l *link) status() linkStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.statusLocked()
}

func (l *link) statusLocked() linkStatus {
	s := l.past
	read, written := deadline.Progress(l.conn)
	s.read += read
	s.written += written
	return s
}
