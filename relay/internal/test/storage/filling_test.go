package storage

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

func TestWarningsBeforeAnythingIsFull(t *testing.T) {
	for warning, fill := range map[string]func(*testing.T, *rig, *logPeer){
		"a chat is nearly full": func(_ *testing.T, _ *rig, owner *logPeer) { owner.number(feed, 10, 1, 180) },
		"the room for logs is nearly full": func(_ *testing.T, _ *rig, owner *logPeer) {
			owner.number(document, largeEntry, 1, 125)
		},
		"the store is nearly full": func(t *testing.T, r *rig, _ *logPeer) {
			letter := &inbox.Entry{To: relay.KeyAddress(groupOutcast.Public()), Data: make([]byte, sharedStoreBytes/100*81)}
			r.server.Inbox.Put(t.Context(), letter, inbox.Quota{}, func(r inbox.Result) { require.NoError(t, r.Err) })
		},
		"the room for files is nearly full": func(t *testing.T, r *rig, _ *logPeer) {
			require.NoError(t, host.OfServer(r.server).Files.Create(t.Context(), fileframe.ID{1}, filestore.Uploader{}, 900_000))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			r := sharedRig(t, func(s *relay.Server) {
				s.Limits = relay.Limits{Unmetered: true, LogEntries: 200, FileStoreBytes: 1 << 20}
				s.Files, s.Logger = new(blob.Memory), slog.New(slog.NewTextHandler(&log, nil))
			})
			time.Sleep(2 * time.Minute) // without any warning
			fill(t, r, r.logPeer(groupOwner))
			time.Sleep(5 * time.Minute)
			require.NoError(t, r.server.Close())
			assert.Contains(t, log.String(), warning)
			assert.Equal(t, 1, strings.Count(log.String(), "nearly full"), log.String())
		})
	}
}
