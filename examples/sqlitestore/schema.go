package sqlitestore

import (
	_ "embed"
	"errors"
	"fmt"
)

// These are in the header of the database. A change of the schema needs a new version, and a step in applySchema
// that converts the previous one.
const (
	applicationID = 0x736f7474 // "sott"
	schemaVersion = 1
)

//go:embed schema.sql
var schema string

// connectionSettings change nothing in the file, so they can be applied before it is known to be ours.
const connectionSettings = `
	PRAGMA locking_mode = EXCLUSIVE; -- keeps a second relay out
	PRAGMA synchronous = FULL;       -- a commit waits for fsync
	PRAGMA fullfsync = ON;           -- also on macOS
	PRAGMA secure_delete = ON;       -- overwrites what is deleted with zeros
	PRAGMA page_size = 1024;         -- of a new database; at most the padding in schema.sql
	PRAGMA temp_store = MEMORY;
	PRAGMA cache_size = -32768;      -- KiB`

// journalSetting chooses a rollback journal that is emptied by each commit. A write-ahead log needs fewer fsyncs,
// but keeps copies of deleted messages.
const journalSetting = `PRAGMA journal_mode = TRUNCATE`

// leaseSchema is temporary, because leases end with the process and need no fsync.
const leaseSchema = `
	CREATE TEMP TABLE leases (seq INTEGER PRIMARY KEY, until INTEGER NOT NULL);
	CREATE TEMP TRIGGER lease_ends AFTER DELETE ON main.entries BEGIN
		DELETE FROM leases WHERE seq = old.seq;
	END`

// applySchema configures a new connection and locks the database. It creates the tables in an empty database,
// and refuses one that it does not know.
func applySchema(c *conn) error {
	if _, err := c.exec(connectionSettings); err != nil {
		return err
	}
	var id, version, tables int
	err := c.query(`
		SELECT application_id, user_version, (SELECT count(*) FROM sqlite_schema)
		FROM pragma_application_id, pragma_user_version`).scan(&id, &version, &tables)
	if err != nil {
		return err
	}
	creation := ""
	switch {
	case id == 0 && tables == 0:
		creation = schema + fmt.Sprintf("PRAGMA application_id = %d; PRAGMA user_version = %d;", applicationID, schemaVersion)
	case id != applicationID:
		return errors.New("it is the database of another application; choose another directory")
	case version != schemaVersion:
		return fmt.Errorf("it has version %d, not %d; use the program that wrote it", version, schemaVersion)
	}
	for _, step := range []string{journalSetting, "BEGIN EXCLUSIVE;" + creation + "COMMIT", leaseSchema} {
		if _, err := c.exec(step); err != nil {
			return err
		}
	}
	return nil
}
