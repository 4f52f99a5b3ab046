package metrics

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

func TestLogMetrics(t *testing.T) {
	store := inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 4000})
	for _, realm := range []relay.Realm{relay.RealmLog, relay.RealmLog, relay.RealmBrep} {
		store.Put(t.Context(), &inbox.Entry{To: relay.Address{Realm: realm}, Data: []byte("data")}, inbox.Quota{}, func(inbox.Result) {})
	}
	s := &relay.Server{Inbox: store}
	defer s.Close()
	assert.Equal(t, map[string]float64{
		"sotto_log_entries": 2, "sotto_log_bytes": 8, "sotto_log_appended_total": 0, "sotto_log_snapshots_total": 0, "sotto_log_reads": 0, "sotto_log_deletions_total": 0,
		"sotto_log_room_bytes": 2000, "sotto_log_room_used_bytes": 2 * (4 + 704), "sotto_log_full": 1,
		"sotto_log_refused_total": 0, "sotto_filling": 0,
	}, valuesOf(t, NewLogs(s)))

	_ = store.Close()
	assert.NotContains(t, valuesOf(t, NewLogs(s)), "sotto_log_entries", "a store that fails is not empty")
}
