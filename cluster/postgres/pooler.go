package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

var errPooler = errors.New("notifications do not arrive, probably because the URL leads to a transaction pooler " +
	"such as PgBouncer; connect to PostgreSQL directly, or use session pooling")

// checkSessions checks that connections keep their server session, as settings, prepared statements,
// advisory locks and LISTEN require. A transaction pooler accepts LISTEN, but then gives the session
// to someone else, so a notification from a second connection does not arrive.
func checkSessions(ctx context.Context, s *session) error {
	channel := "sotto_" + rand.Text()
	var conns [2]*pgconn.PgConn
	arrived := false
	for i, command := range []string{"LISTEN ", "NOTIFY "} {
		config := s.pool.Config().ConnConfig.Config
		config.OnNotification = func(*pgconn.PgConn, *pgconn.Notification) { arrived = arrived || i == 0 }
		conn, err := pgconn.ConnectConfig(context.WithValue(ctx, mayDial{}, true), &config)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }()
		if err := conn.Exec(ctx, command+channel).Close(); err != nil {
			return err
		}
		conns[i] = conn
	}
	wait, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	err := conns[0].WaitForNotification(wait)
	if pgconn.Timeout(err) {
		err = conns[0].Ping(ctx) // a server that is merely slow sends the notification first
	}
	if err == nil && !arrived {
		return errPooler
	}
	return err
}
