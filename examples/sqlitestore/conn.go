package sqlitestore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"

	"modernc.org/sqlite"
	sqlitelib "modernc.org/sqlite/lib"

	"github.com/sotto-relay/sotto/inbox"
)

// A conn is the connection to the database, with its prepared statements. It is not safe for concurrent use.
// Statements take no context, because they are short, and interrupting one would roll back a whole batch.
//
// This is the only file that knows the driver.
type conn struct {
	pool       *sql.DB
	sql        *sql.Conn
	statements map[string]*sql.Stmt
}

func openConn(path string) (*conn, error) {
	pool, err := sql.Open("sqlite", "file:"+url.PathEscape(path))
	if err != nil {
		return nil, err
	}
	c, err := pool.Conn(context.Background())
	if err != nil {
		_ = pool.Close()
		return nil, explain(err)
	}
	return &conn{pool: pool, sql: c, statements: make(map[string]*sql.Stmt)}, nil
}

func (c *conn) close() error {
	var errs []error
	for _, s := range c.statements {
		errs = append(errs, s.Close())
	}
	return errors.Join(append(errs, c.sql.Close(), c.pool.Close())...)
}

func (c *conn) prepare(query string) (*sql.Stmt, error) {
	if s, ok := c.statements[query]; ok {
		return s, nil
	}
	s, err := c.sql.PrepareContext(context.Background(), query)
	if err != nil {
		return nil, explain(err)
	}
	c.statements[query] = s
	return s, nil
}

// exec runs statements that return no rows.
func (c *conn) exec(query string, args ...any) (sql.Result, error) {
	s, err := c.prepare(query)
	if err != nil {
		return nil, err
	}
	result, err := s.Exec(args...)
	return result, explain(err)
}

// change runs a statement, and returns the number of rows that it has changed.
func (c *conn) change(query string, args ...any) (int, error) {
	result, err := c.exec(query, args...)
	if err != nil {
		return 0, err
	}
	n, err := result.RowsAffected()
	return int(n), err
}

// A selection is a query that has not run yet.
type selection struct {
	conn  *conn
	query string
	args  []any
}

func (c *conn) query(query string, args ...any) selection { return selection{c, query, args} }

// each calls visit for one row after the other, as long as it asks for more.
func (q selection) each(visit func(*sql.Rows) (more bool, err error)) error {
	s, err := q.conn.prepare(q.query)
	if err != nil {
		return err
	}
	rows, err := s.Query(q.args...)
	if err != nil {
		return explain(err)
	}
	defer rows.Close()
	for rows.Next() {
		more, err := visit(rows)
		if !more || err != nil {
			return err
		}
	}
	return explain(rows.Err())
}

// scan reads the first row. If there is none, it leaves dest unchanged.
func (q selection) scan(dest ...any) error {
	return q.each(func(rows *sql.Rows) (bool, error) { return false, rows.Scan(dest...) })
}

// explain translates the errors of SQLite on which a relay or its operator can act.
func explain(err error) error {
	e, ok := errors.AsType[*sqlite.Error](err)
	if !ok {
		return err
	}
	switch e.Code() & 0xff { // the primary result code
	case sqlitelib.SQLITE_FULL:
		return fmt.Errorf("%w: %w", inbox.ErrStorageFull, err)
	case sqlitelib.SQLITE_BUSY:
		return fmt.Errorf("another program has the database open; stop it first: %w", err)
	}
	return err
}
