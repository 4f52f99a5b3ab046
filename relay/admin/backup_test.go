package admin_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport"
)

type backupFunc func(ctx context.Context, dir string) error

func (f backupFunc) Backup(ctx context.Context, dir string) error { return f(ctx, dir) }

// A slowState takes a second for each write.
type slowState struct{ inbox.State }

func (s slowState) Put(ctx context.Context, bucket, key string, value []byte) error {
	time.Sleep(time.Second)
	return s.State.Put(ctx, bucket, key, value)
}

func TestBackupWaitsForRetainedValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := inbox.NewMemoryState(nil)
		r := start(t, &relay.Server{State: slowState{state}})
		c, err := jsonmsg.Connect(t.Context(), func(context.Context) (transport.Conn, error) {
			return r.srv.Dial(jsonmsg.Dialect{}), nil
		}, &jsonmsg.ClientOptions{Address: "ann"})
		require.NoError(t, err)
		defer c.Close()
		for _, topic := range []string{"being/written", "not/begun"} {
			require.NoError(t, c.Publish(t.Context(), topic, "dmFsdWU=", true))
			synctest.Wait()
		}

		saved, dir := 0, filepath.Join(t.TempDir(), "new", "backup")
		a := admin.New(admin.Config{Server: r.srv, Identity: r.id, Store: backupFunc(func(ctx context.Context, _ string) error {
			for range state.Range(ctx, "retained", "") {
				saved++
			}
			return nil
		})})
		require.NoError(t, a.Backup(t.Context(), dir))
		assert.Equal(t, 2, saved)
		id, err := crypto.LoadIdentity(filepath.Join(dir, "identity")) // which checks the mode
		require.NoError(t, err)
		assert.Equal(t, r.id.Public(), id.Public())
		assert.ErrorContains(t, a.Backup(t.Context(), dir), "is not empty")
		assert.ErrorContains(t, a.Backup(t.Context(), filepath.Join(dir, "identity")), "cannot use the backup directory")
	})
}

func TestBackupIsRefused(t *testing.T) {
	singleAndCluster(t, func(t *testing.T, a, b *testRelay) {
		dir := filepath.Join(t.TempDir(), "backup")
		if a != b {
			assert.ErrorContains(t, a.Backup(t.Context(), dir), "pg_dump")
			return
		}
		assert.ErrorContains(t, a.Backup(t.Context(), dir), "without --memory")
		var failing *admin.Admin
		failing = admin.New(admin.Config{Server: a.srv, Identity: a.id, Store: backupFunc(func(ctx context.Context, _ string) error {
			assert.ErrorContains(t, failing.Backup(ctx, dir+"2"), "another backup is in progress")
			return errors.New("the disk is full")
		})})
		assert.ErrorContains(t, failing.Backup(t.Context(), dir), "the disk is full")
		left, err := os.ReadDir(filepath.Dir(dir))
		require.NoError(t, err)
		assert.Empty(t, left)
	})
}

func TestBackupIsMarkedUntilItIsComplete(t *testing.T) {
	r := start(t, new(relay.Server))
	for _, dir := range []string{t.TempDir(), filepath.Join(t.TempDir(), "new") + "/"} {
		var failure error
		a := admin.New(admin.Config{Server: r.srv, Identity: r.id, Store: backupFunc(func(_ context.Context, store string) error {
			assert.FileExists(t, store+".incomplete")
			return failure
		})})
		for _, failure = range []error{errors.New("the disk is full"), nil} {
			assert.ErrorIs(t, a.Backup(t.Context(), dir), failure)
			assert.NoFileExists(t, filepath.Join(dir, "store.incomplete"))
		}
	}
}
