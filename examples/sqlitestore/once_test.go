package sqlitestore

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client/service"
)

// once does a job's work unless a replica has done it. The table's primary key is (sender, id).
func once(ctx context.Context, db *sql.DB, job *service.Request, work func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	const record = `INSERT INTO handled (sender, id) VALUES ($1, $2) ON CONFLICT DO NOTHING`
	result, err := tx.ExecContext(ctx, record, job.From[:], job.ID[:])
	if err != nil {
		return err
	}
	if added, err := result.RowsAffected(); err != nil || added == 0 {
		return err
	}
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// TestOnce runs that function of docs/reference/delivery.md. It is in this module for the sake of the SQL driver.
func TestOnce(t *testing.T) {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "jobs.db"))
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec(`CREATE TABLE handled (sender BLOB, id BLOB, PRIMARY KEY (sender, id))`)
	require.NoError(t, err)

	runs := 0
	run := func(id byte, result error) error {
		return once(t.Context(), db, &service.Request{ID: [16]byte{id}}, func(*sql.Tx) error {
			runs++
			return result
		})
	}
	require.Error(t, run(1, errors.New("busy")))
	require.NoError(t, run(1, nil))
	require.NoError(t, run(1, nil))
	require.Equal(t, 2, runs)
	require.NoError(t, run(2, nil))
	require.Equal(t, 3, runs)
}
