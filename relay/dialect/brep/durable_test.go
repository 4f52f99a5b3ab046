package brep

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// A silentStore does not say whether it is durable.
type silentStore struct{ inbox.Store }

type durableStore struct{ inbox.Store }

func (durableStore) Durable() bool { return true }

func TestDurableComesFromTheStore(t *testing.T) {
	for _, c := range []struct {
		store          inbox.Store
		declared, want bool
	}{
		{nil, true, false},
		{inbox.NewMemory(nil), true, false},
		{durableStore{inbox.NewMemory(nil)}, false, true},
		{silentStore{inbox.NewMemory(nil)}, true, true},
		{silentStore{inbox.NewMemory(nil)}, false, false},
	} {
		var log bytes.Buffer
		bubble(t, func(r *rig) {
			r.server.State = inbox.NewMemoryState(nil)
			r.server.Inbox, r.server.Logger, r.Durable = c.store, slog.New(slog.NewTextHandler(&log, nil)), c.declared
		}, func(t *testing.T, r *rig) {
			for n := range byte(2) {
				features := r.login(testenv.NumberedIdentity(n+1), formExtended).Relay().Features
				assert.Equal(t, c.want, features&handshake.FeatureDurable != 0, "%+v", c)
			}
		})
		assert.Equal(t, c.declared && !c.want, strings.Count(log.String(), "Durable is set") == 1, "%+v", c)
	}
}
