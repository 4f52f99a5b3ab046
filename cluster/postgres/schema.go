package postgres

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// schemaVersion is the version of schema.sql. It stays the same for additions that leave the stored data
// as it is; see setReplicaIdentity, upgradeSchema and raiseProtocol.
const schemaVersion = 1

//go:embed schema.sql
var schemaSQL string

//go:embed functions.sql
var functionsSQL string

const codeInsufficientPrivilege = "42501"

// prepareSchema creates the tables if there are none, and otherwise checks that they can be used.
func (db *DB) prepareSchema(ctx context.Context, s *session) error {
	if err := checkNotifications(ctx, s); err != nil {
		return err
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return db.checkOrCreate(ctx, tx) })
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == codeInsufficientPrivilege {
		return fmt.Errorf("role %q lacks a privilege for schema %q: %s; make it the owner of the schema, or grant it CREATE on the database",
			conn.Config().User, db.o.Schema, e.Message)
	}
	if err != nil {
		return err
	}
	if err := db.upgradeSchema(ctx, conn); err != nil {
		db.o.Logger.Warn("cannot upgrade the schema, so long logs are slow during backups; trying again every minute",
			"error", err, "remedy", "see \"Upgrade and back up\" in docs/scaling.md")
	}
	return db.recount(ctx, conn)
}

func (db *DB) checkOrCreate(ctx context.Context, tx pgx.Tx) error {
	schema := pgx.Identifier{db.o.Schema}.Sanitize()
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock($1)`, db.lockID("schema", nil)); err != nil {
		return err
	}
	var exists, hasMeta, hasTables bool
	err := tx.QueryRow(ctx, `
		SELECT count(*) > 0, count(*) FILTER (WHERE c.relname = 'meta') > 0, count(c.oid) > 0
		FROM pg_namespace n LEFT JOIN pg_class c ON c.relnamespace = n.oid
		WHERE n.nspname = $1`, db.o.Schema).Scan(&exists, &hasMeta, &hasTables)
	switch {
	case err != nil:
		return err
	case hasMeta:
		return db.checkSchema(ctx, tx, schema)
	case db.o.Existing:
		return fmt.Errorf("there is no store in schema %q; check the names of the database and the schema", db.o.Schema)
	case hasTables:
		return fmt.Errorf("schema %q contains tables of another program; choose another schema", db.o.Schema)
	case !exists:
		if _, err := tx.Exec(ctx, "CREATE SCHEMA "+schema); err != nil {
			return err
		}
	}
	// Without USAGE, the server would skip the schema in search_path and give a misleading error.
	if _, err := tx.Exec(ctx, `SELECT to_regclass($1)`, schema+".meta"); err != nil {
		return err
	}
	version := fmt.Sprintf("INSERT INTO meta (version) VALUES (%d)", schemaVersion)
	_, err = tx.Exec(ctx, strings.Join([]string{schemaSQL, functionsSQL, protocolSQL, version}, "\n"))
	return err
}

func (db *DB) checkSchema(ctx context.Context, tx pgx.Tx, schema string) error {
	var version int
	if err := tx.QueryRow(ctx, "SELECT version FROM "+schema+".meta").Scan(&version); err != nil {
		return fmt.Errorf("cannot read the version of schema %q: %w", db.o.Schema, err)
	}
	if version != schemaVersion {
		return fmt.Errorf("schema %q has version %d, but this program supports only version %d; use a newer release of sotto",
			db.o.Schema, version, schemaVersion)
	}
	var missing string
	err := tx.QueryRow(ctx, `
		SELECT coalesce(string_agg(privilege || ' on ' || relname, ', ' ORDER BY relname, privilege), '')
		FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace,
			unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) privilege
		WHERE nspname = $1 AND CASE WHEN relkind = 'r' THEN NOT has_table_privilege(c.oid, privilege) END`,
		db.o.Schema).Scan(&missing)
	if err == nil && missing != "" {
		return fmt.Errorf("role %q lacks privileges in schema %q: %s", tx.Conn().Config().User, db.o.Schema, missing)
	}
	return err
}

// setReplicaIdentity upgrades a schema whose table bus has no replica identity. Without one, the
// table cannot be updated while a publication includes it.
//
// The change locks the table, so it waits neither long for the lock nor at all for a standby.
func setReplicaIdentity(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, `DO $$ BEGIN
		IF (SELECT relreplident FROM pg_class WHERE oid = 'bus'::regclass) = 'd' THEN
			SET LOCAL lock_timeout = 200;
			SET LOCAL synchronous_commit = off;
			ALTER TABLE bus REPLICA IDENTITY FULL;
			ALTER TABLE meta REPLICA IDENTITY FULL;
		END IF;
	END $$`)
	return err
}

// addFirstSeq locks the table, so it waits neither long for the lock, which pg_dump can hold, nor at all for a
// standby. It leaves a published table to the operator, because a subscriber that lacks the column would stop.
const addFirstSeq = `
	SET LOCAL lock_timeout = 200;
	SET LOCAL synchronous_commit = off;
	DO $$ BEGIN
		IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'inboxes'::regclass AND attname = 'first_seq') THEN
			RETURN;
		ELSIF EXISTS (SELECT FROM pg_publication_tables WHERE schemaname = current_schema AND tablename = 'inboxes') THEN
			RAISE 'a publication includes the table inboxes, which needs a new column';
		END IF;
		ALTER TABLE inboxes ADD first_seq bigint NOT NULL DEFAULT 0;
	END $$;`

// upgradeSchema adds inboxes.first_seq and the functions that maintain it, unless Options.Existing is set. A node
// also works without this upgrade.
func (db *DB) upgradeSchema(ctx context.Context, conn *pgx.Conn) error {
	var upgraded bool
	err := conn.QueryRow(ctx, `SELECT prosrc LIKE '%first_seq%' FROM pg_proc WHERE oid = 'put_entries'::regproc`).Scan(&upgraded)
	if err != nil {
		return err
	}
	if !upgraded && !db.o.Existing {
		lock := fmt.Sprintf("SELECT pg_advisory_xact_lock(%d);", db.lockID("schema", nil))
		_, err = conn.Exec(ctx, lock+addFirstSeq+functionsSQL) // These statements run in one transaction.
		upgraded = err == nil
	}
	db.upgraded.Store(upgraded)
	return err
}

// adapt returns a statement that reads inboxes.first_seq in a form that the schema can run.
func (db *DB) adapt(statement string) string {
	if db.upgraded.Load() {
		return statement
	}
	return strings.ReplaceAll(statement, "inboxes.first_seq", "0 AS first_seq")
}
