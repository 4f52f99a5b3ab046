package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestDefaultLifetimes(t *testing.T) {
	const day, century = 24 * time.Hour, 100 * 365 * 24 * time.Hour
	month := relay.Limits{LogTTL: 30 * day, Dialects: map[string]relay.DialectLimits{"brep": {InboxTTL: 30 * day}}}
	for name, c := range map[string]struct {
		onDisk                 bool
		limits                 relay.Limits
		sealed, unsealed, logs time.Duration
	}{
		"on disk":   {onDisk: true, sealed: century, unsealed: 7 * day, logs: century},
		"in memory": {sealed: 7 * day, unsealed: 7 * day, logs: 90 * day},
		"set":       {onDisk: true, limits: month, sealed: 30 * day, unsealed: 30 * day, logs: 30 * day},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := node.Config{Identity: testenv.Identity(t), Limits: c.limits}
				if c.onDisk {
					db, err := disk.Open("data", &disk.Options{FS: vfs.NewMem()})
					require.NoError(t, err)
					defer db.Close()
					config.Store = db
				}
				n, err := node.New(config)
				require.NoError(t, err)
				defer n.Shutdown(t.Context())
				sender, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: n.Dialer("brep")})
				require.NoError(t, err)
				defer sender.Close()

				to := testenv.Identity(t).Public()
				for _, options := range [][]client.SendOption{nil, {client.Signed()}} {
					_, err := sender.Send(t.Context(), to, client.Text("hello"), options...)
					require.NoError(t, err)
				}
				var lifetimes []time.Duration
				for e, err := range n.Server().Inbox.Entries(t.Context(), relay.KeyAddress(to), 0) {
					require.NoError(t, err)
					lifetimes = append(lifetimes, e.Expires.Sub(e.Stored))
				}
				assert.Equal(t, []time.Duration{c.sealed, c.unsealed}, lifetimes)

				capabilities, err := sender.Capabilities(t.Context())
				require.NoError(t, err)
				assert.EqualValues(t, c.sealed.Seconds(), capabilities.Limits.InboxSeconds)
				assert.EqualValues(t, c.logs.Seconds(), capabilities.Limits.LogSeconds)
			})
		})
	}
}
