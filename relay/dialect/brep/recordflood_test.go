package brep

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
)

func TestOneNetworkCannotFillTheRoomForRecords(t *testing.T) {
	const room = 400_000
	bubble(t, func(r *rig) { r.server.Limits.RecordBytes = room }, func(t *testing.T, r *rig) {
		neighbour := r.loginFrom("2001:db8:7:ff00::1")
		require.True(t, isStored(neighbour.putRecord(1, 0, 1, 100)))
		time.Sleep(time.Minute)
		began := time.Now()
		for i := range 72 {
			for stored := true; stored; {
				stored = isStored(r.loginFrom(fmt.Sprintf("2001:db8:7:%x::1", i)).putRecord(1, 0, 1, 4000))
			}
		}
		require.True(t, isStored(neighbour.putRecord(1, 1, 2, 100)))
		require.Contains(t, r.loginFrom("2001:db8:7:100::1").putRecord(1, 0, 1, 4000), "/48 has used its share")
		require.True(t, isStored(r.loginFrom("2001:db8:8::1").putRecord(1, 0, 1, 4000)))
		require.True(t, isStored(r.loginFrom("192.0.2.1").putRecord(1, 0, 1, 4000)))

		operator := admin.New(admin.Config{Server: r.server, Identity: r.Identity})
		list, err := operator.Records(t.Context(), 0)
		require.NoError(t, err)
		require.Len(t, list.Sources, 3)
		flood := list.Sources[0]
		assert.Equal(t, "2001:db8:7::/48", flood.Address.String())
		assert.LessOrEqual(t, flood.Bytes, int64(room/8))

		for _, source := range []string{"", "source:", "source:0000000000000000", "source:2001:db8:7::/56", "source:0.0.0.0/0"} {
			_, err := operator.EraseRecords(t.Context(), admin.RecordFilter{Source: source})
			require.Error(t, err, source)
		}
		erase := func(source string, since time.Time) int {
			keys, err := operator.EraseRecords(t.Context(), admin.RecordFilter{Source: source, Since: since})
			require.NoError(t, err)
			return keys
		}
		assert.Equal(t, flood.Keys-1, erase(flood.ID, began))
		assert.Len(t, neighbour.listRecords(), 1)
		assert.Equal(t, 3, countItems(t, r.server.State, recordstore.DataBucket))
		assert.True(t, isStored(neighbour.putRecord(2, 0, 1, 4000)))
		assert.Equal(t, 1, erase("source:2001:db8:8::/48", time.Time{}))
		assert.Equal(t, 1, erase("", began))
		assert.Equal(t, 1, erase("source:2001:db8:7:ff00::2", time.Time{}))
	})
}

func TestRecordsWithoutANetworkStillCount(t *testing.T) {
	const released = `{"v":1,"serial":1,"source":[1,2,3,4,5,6,7,8],"renewed":946684800,"records":{%q:{"version":%q,"size":1000}}}`
	id, _ := recordwire.ID{1}.MarshalText()
	version, _ := recordwire.Version{1}.MarshalText()
	state := inbox.NewMemoryState(nil)
	index := fmt.Appendf(nil, released, id, version)
	require.NoError(t, state.Put(t.Context(), recordstore.IndexBucket, string(make([]byte, 32)), index))
	bubble(t, func(r *rig) { r.server.State = state }, func(t *testing.T, r *rig) {
		operator := admin.New(admin.Config{Server: r.server})
		_, err := operator.EraseRecords(t.Context(), admin.RecordFilter{Since: time.Now().Add(-time.Hour)})
		require.NoError(t, err)
		list, err := operator.Records(t.Context(), 0)
		require.NoError(t, err)
		require.Equal(t, []admin.RecordSource{{ID: "source:0102030405060708", Keys: 1, Bytes: 1896}}, list.Sources)
		keys, err := operator.EraseRecords(t.Context(), admin.RecordFilter{Source: list.Sources[0].ID})
		require.NoError(t, err)
		assert.Equal(t, 1, keys)
	})
}
