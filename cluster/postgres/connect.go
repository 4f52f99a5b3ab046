package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	minServerVersion      = 15
	defaultConnectTimeout = 5 * time.Second // It applies to each host, unless the URL has connect_timeout.
)

// settings are applied to every connection, whatever the defaults of the role or the database are.
//
// Every frequent statement is meant to follow an index. Queue tables change size so quickly that
// their statistics are usually wrong, so the planner is left no other choice, and plans only once.
// A statement that was acknowledged must be durable, but a stronger synchronous_commit is kept.
//
// transaction_timeout exists from version 17 on. With client_connection_check_interval, which
// servers on Windows refuse, a backend that waits for a lock ends when its client has gone.
const settings = `
	SET statement_timeout = 0;
	SELECT set_config('transaction_timeout', '0', false) WHERE current_setting('transaction_timeout', true) IS NOT NULL;
	SET lock_timeout = 0;
	SET idle_session_timeout = 0;
	SET idle_in_transaction_session_timeout = 0;
	DO 'BEGIN SET client_connection_check_interval = 1000; EXCEPTION WHEN invalid_parameter_value THEN END';
	SET client_min_messages = warning; -- see onNotice
	SET default_transaction_isolation = 'read committed';
	SET plan_cache_mode = force_generic_plan;
	SET enable_seqscan = off;
	SET enable_bitmapscan = off;
	SET enable_hashjoin = off;
	SET enable_mergejoin = off;
	SET jit = off;
	SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off';`

// parseURL returns the configuration of all connections. Its errors quote nothing from the URL,
// because in a malformed one any part may be the password.
func parseURL(url string) (*pgxpool.Config, error) {
	rest, ok := strings.CutPrefix(url, "postgres://")
	if !ok {
		rest, ok = strings.CutPrefix(url, "postgresql://")
	}
	if !ok {
		return nil, errors.New("the URL must have the form postgres://USER:PASSWORD@HOST:PORT/DATABASE")
	}
	// With an unescaped delimiter, a part of the password would be taken for a host or a database.
	if at := strings.LastIndexByte(rest, '@'); at >= 0 && strings.ContainsAny(rest[:at], "@/?#") {
		return nil, errors.New("invalid URL: percent-encode @, /, ? and # in the password, and @ elsewhere")
	}
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		if e, ok := errors.AsType[*fs.PathError](err); ok {
			return nil, fmt.Errorf("the URL names a file that cannot be read: %w", e)
		}
		return nil, errors.New("invalid URL: check its port and parameters, and percent-encode special characters in the password")
	}
	c := config.ConnConfig
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = defaultConnectTimeout
	}
	c.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement
	c.ValidateConnect = validateServer
	if err := applyParameters(&c.Config); err != nil {
		return nil, err
	}
	return config, nil
}

// validateServer refuses a server that cannot be used, so that the URL's next host is tried.
func validateServer(_ context.Context, conn *pgconn.PgConn) error {
	version := conn.ParameterStatus("server_version")
	major, _ := strconv.Atoi(version[:len(version)-len(strings.TrimLeft(version, "0123456789"))])
	switch {
	case major < minServerVersion:
		return fmt.Errorf("the server runs PostgreSQL %s, but version %d or later is required", version, minServerVersion)
	case conn.ParameterStatus("in_hot_standby") == "on":
		return errors.New("the server is a standby; connect to the primary")
	case conn.ParameterStatus("default_transaction_read_only") == "on":
		return errors.New("the database is read-only (default_transaction_read_only is on)")
	}
	return nil
}

// A connectError puts the attempts of a pgconn.ConnectError on one line, without the noise.
type connectError struct{ *pgconn.ConnectError }

// tidy returns err, in a more readable form if it is a failure to connect.
func tidy(err error) error {
	if e, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		return connectError{e}
	}
	return err
}

func (e connectError) Error() string {
	attempts := slices.Compact(strings.Split(strings.TrimPrefix(e.Unwrap().Error(), "AfterConnect error: "), "\n"))
	// By default each host is tried with TLS first, and then without.
	others := slices.DeleteFunc(slices.Clone(attempts), func(s string) bool { return strings.Contains(s, "server refused TLS") })
	if len(others) > 0 {
		attempts = others
	}
	return fmt.Sprintf("failed to connect to database %q as %q: %s", e.Config.Database, e.Config.User, strings.Join(attempts, "; "))
}
