package postgres

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/jackc/pgx/v5/pgconn"
)

// mayDial is the key of a context value that allows a session to open a connection.
type mayDial struct{}

// dialer returns a dial function whose connections are closed when the session fails.
//
// It refuses the connection on which pgx sends a cancel request after an I/O error. Cancelling a
// commit that waits for a standby would make it visible although it has not been replicated.
func (s *session) dialer(dial pgconn.DialFunc) pgconn.DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if ctx.Value(mayDial{}) == nil {
			return nil, errors.New("cancel requests are disabled")
		}
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return socket{conn, addr, context.AfterFunc(s.ctx, func() { _ = conn.Close() })}, nil
	}
}

// A socket is a network connection of a session.
type socket struct {
	net.Conn
	addr string // addr is the address that was dialed.
	stop func() bool
}

func (c socket) Close() error {
	c.stop()
	return c.Conn.Close()
}

func socketOf(conn *pgconn.PgConn) socket {
	if secure, ok := conn.Conn().(*tls.Conn); ok {
		return secure.NetConn().(socket)
	}
	return conn.Conn().(socket)
}
