package disk

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// Fill follows whichever limit the store reaches first.
func TestFill(t *testing.T) {
	testenv.Long(t)
	for name, o := range map[string]*Options{
		"bytes":    {FS: vfs.NewMem(), MaxBytes: 4 << 20},
		"messages": {FS: vfs.NewMem(), MaxMessages: 40},
		"disk":     {FS: newSized(vfs.NewMem(), 32<<20)},
	} {
		o.tune = quiet
		db := reopen(t, o)
		gauge, data := db.Inbox().(inbox.Gauge), string(make([]byte, 100<<10))
		used, _ := gauge.Fill(0)
		assert.Zero(t, used, name)
		for used < 0.9 {
			err := putTo(db, alice, data, inbox.Quota{}).Err
			if name != "disk" || !errors.Is(err, inbox.ErrStorageFull) { // a flush can take the last tenth at once
				require.NoError(t, err, name)
			}
			used, _ = gauge.Fill(0)
		}
		_, added := gauge.Fill(len(data))
		assert.InDelta(t, 0.02, added, 0.02, name)
		require.NoError(t, db.Close())
	}
}
