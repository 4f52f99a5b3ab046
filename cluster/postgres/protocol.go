package postgres

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

// protocolSQL makes the database refuse nodes with another protocol number, including those that state none. A node states
// its number in the setting sotto.protocol, while it inserts its row. The cluster's number is the trigger's argument.
//
// Unlike a new column, a trigger neither waits for pg_dump nor stops a subscriber of the tables.
var protocolSQL = `
	CREATE OR REPLACE FUNCTION check_protocol() RETURNS trigger LANGUAGE plpgsql AS $$
	BEGIN
		IF current_setting('sotto.protocol', true) IS DISTINCT FROM TG_ARGV[0] THEN
			RAISE 'this node is too old for its cluster; upgrade it';
		END IF;
		RETURN NEW;
	END $$;
	CREATE OR REPLACE TRIGGER protocol BEFORE INSERT ON nodes
		FOR EACH ROW EXECUTE FUNCTION check_protocol(` + strconv.Itoa(protocol.Number) + `);`

// hasOlderProtocol reports whether the cluster's protocol number is lower than ours, or missing.
func hasOlderProtocol(ctx context.Context, conn *pgx.Conn) (isOlder bool, err error) {
	err = conn.QueryRow(ctx, `
		SELECT NOT EXISTS (
			SELECT FROM pg_trigger
			WHERE CASE WHEN tgrelid = 'nodes'::regclass AND tgname = 'protocol'
				THEN split_part(encode(tgargs, 'escape'), E'\\', 1)::integer >= $1 END)`,
		protocol.Number).Scan(&isOlder)
	return isOlder, err
}

// raiseProtocol gives the cluster our protocol number, if it has an older one. It fails while older nodes are running.
func (db *DB) raiseProtocol(ctx context.Context, conn *pgx.Conn) error {
	isOlder, err := hasOlderProtocol(ctx, conn)
	if err != nil || !isOlder {
		return err
	}
	var dead []cluster.NodeID
	err = conn.QueryRow(ctx, `SELECT ARRAY(SELECT id FROM nodes WHERE `+nodeIsDead+`)`, db.nodeLock(0)).Scan(&dead)
	if err != nil {
		return err
	}
	if err := db.evict(ctx, conn, dead...); err != nil {
		return err
	}
	err = pgx.BeginFunc(ctx, conn, func(pgx.Tx) error { return raiseProtocolIfAlone(ctx, conn) })
	if hasCode(err, codeInsufficientPrivilege) {
		return fmt.Errorf("cannot upgrade schema %q: %w; start one node with the role that owns the schema", db.o.Schema, err)
	}
	return err
}

// raiseProtocolIfAlone runs in a transaction, whose lock keeps other nodes from joining meanwhile.
func raiseProtocolIfAlone(ctx context.Context, conn *pgx.Conn) error {
	if _, err := conn.Exec(ctx, `LOCK TABLE nodes IN SHARE ROW EXCLUSIVE MODE`); err != nil {
		return err
	}
	isOlder, err := hasOlderProtocol(ctx, conn)
	if err != nil || !isOlder {
		return err
	}
	var running []string
	if err := conn.QueryRow(ctx, `SELECT ARRAY(SELECT name FROM nodes ORDER BY id)`).Scan(&running); err != nil {
		return err
	}
	if len(running) > 0 {
		return fmt.Errorf("the nodes %q are too old to run beside this one; stop all of them, and upgrade them", running)
	}
	_, err = conn.Exec(ctx, protocolSQL)
	return err
}
