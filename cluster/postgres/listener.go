package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/chans"
)

// The listener stops reading while this many events or bytes wait to be received. The rest waits in
// the server's queue.
const (
	maxBufferedEvents = 4096
	maxBufferedBytes  = 32 << 20
)

// A listener is the connection on which a member receives events.
type listener struct {
	s     *session
	lease time.Duration
	conn  *pgx.Conn

	// Owned by the goroutine that reads conn.
	assembler assembler
	watchdog  *time.Timer // fails the session if conn stays silent; nil before run

	events chan cluster.Event
	taken  chan struct{} // signals that buffered has decreased

	mu       sync.Mutex
	buffered int // bytes in events
}

func newListener(ctx context.Context, s *session, lease time.Duration) (l *listener, err error) {
	l = &listener{s: s, lease: lease, events: make(chan cluster.Event, maxBufferedEvents), taken: make(chan struct{}, 1)}
	config := s.pool.Config().ConnConfig
	config.OnNotification = l.onNotification // pgx's own buffer is not bounded
	l.conn, err = pgx.ConnectConfig(context.WithValue(ctx, mayDial{}, true), config)
	return l, err
}

func (l *listener) listen(ctx context.Context, channel string) error {
	return l.conn.PgConn().Exec(ctx, "LISTEN "+pgx.Identifier{channel}.Sanitize()).Close()
}

// run reads notifications until the session fails. Any notification proves that the connection
// works, so the reply to a ping does not have to overtake a flood.
func (l *listener) run() error {
	l.watchdog = time.AfterFunc(l.patience(), func() { l.s.fail(errors.New("the listening connection does not answer")) })
	defer l.watchdog.Stop()
	conn := l.conn.PgConn()
	for {
		ctx, cancel := context.WithTimeout(l.s.ctx, keepAliveInterval(l.lease))
		var err error
		for err == nil {
			err = conn.WaitForNotification(ctx)
		}
		cancel()
		if pgconn.Timeout(err) {
			err = conn.Ping(l.s.ctx)
		}
		if err != nil {
			return fmt.Errorf("listening connection: %w", err)
		}
		l.watchdog.Reset(l.patience())
	}
}

// patience is how long the connection may be silent: until the next ping, and over half a lease more.
func (l *listener) patience() time.Duration { return 2*l.lease/renewalsPerLease + l.lease/2 }

func (l *listener) onNotification(_ *pgconn.PgConn, n *pgconn.Notification) {
	if l.watchdog != nil {
		l.watchdog.Stop()
		defer l.watchdog.Reset(l.patience())
	}
	if e, ok := l.assembler.add(n.Payload); ok {
		l.push(e)
	}
}

// push waits for room in the buffer. A member that receives nothing at all must not stay, because
// it keeps the server from cleaning its queue, and NOTIFY fails for everyone when that is full.
func (l *listener) push(e cluster.Event) {
	for !l.reserve(len(e.Payload)) {
		select {
		case <-l.taken:
		case <-l.s.ctx.Done():
			return
		case <-time.After(3 * l.lease):
			l.s.fail(errors.New("the node has stopped receiving events"))
		}
	}
	l.events <- e
}

func (l *listener) reserve(size int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.buffered >= maxBufferedBytes || len(l.events) == cap(l.events) {
		return false
	}
	l.buffered += size
	return true
}

func (l *listener) receive() (cluster.Event, error) {
	select {
	case e := <-l.events:
		l.mu.Lock()
		l.buffered -= len(e.Payload)
		l.mu.Unlock()
		chans.Signal(l.taken)
		if l.s.err() == nil {
			return e, nil
		}
	case <-l.s.ctx.Done():
	}
	return cluster.Event{}, l.s.err()
}
