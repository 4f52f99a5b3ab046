package brep

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
)

const recordsChanged = `{"t":"records_changed"}`

func (p *peer) askRecords(m recordwire.Message) string {
	p.t.Helper()
	return p.ask(string(frame.AppendRequest(nil, 1, m.Encode())))
}

func (p *peer) putRecord(id, replaces, version byte, size int) string {
	p.t.Helper()
	return p.askRecords(recordwire.Message{
		Type: recordwire.PutVerb, ID: recordwire.ID{id},
		Replaces: recordwire.Version{replaces}, Version: recordwire.Version{version}, Data: make([]byte, size),
	})
}

func (p *peer) readRecords(verb string, id byte) *recordwire.Message {
	p.t.Helper()
	answer := p.askRecords(recordwire.Message{Type: verb, ID: recordwire.ID{id}})
	require.Contains(p.t, answer, `"ok":true`)
	m, err := recordwire.Decode([]byte(answer))
	require.NoError(p.t, err)
	return m
}

func (p *peer) listRecords() map[recordwire.ID]recordwire.Version {
	p.t.Helper()
	return p.readRecords(recordwire.ListVerb, 0).Records
}

func isStored(answer string) bool {
	return strings.Contains(answer, `"ok":true`) && !strings.Contains(answer, "conflict")
}

func countItems(t *testing.T, state inbox.State, bucket string) (n int) {
	for _, err := range state.Range(t.Context(), bucket, "") {
		require.NoError(t, err)
		n++
	}
	return n
}

func testRecordsOfTwoSessions(t *testing.T, a, b *rig) {
	id := testenv.NumberedIdentity(1)
	phone, laptop, stranger := a.login(id, formExtended), b.secondary(id), b.login(testenv.NumberedIdentity(2), formExtended)
	for _, p := range []*peer{phone, laptop, stranger} {
		require.Empty(t, p.listRecords())
	}
	require.True(t, isStored(phone.putRecord(1, 0, 1, 10)))
	require.True(t, isStored(phone.putRecord(1, 1, 2, 20)))
	require.True(t, isStored(phone.putRecord(1, 1, 2, 20)), "a repeated request")
	time.Sleep(time.Second)
	require.Equal(t, recordsChanged, laptop.response())
	laptop.nothing() // until it lists the records again
	require.Equal(t, map[recordwire.ID]recordwire.Version{{1}: {2}}, laptop.listRecords())
	require.Contains(t, laptop.putRecord(1, 1, 3, 30), `"conflict":true`)
	require.Len(t, laptop.readRecords(recordwire.GetVerb, 1).Data, 20)
	require.Zero(t, stranger.readRecords(recordwire.GetVerb, 1).Version)
	phone.nothing()

	require.True(t, isStored(laptop.putRecord(2, 0, 1, 10)))
	require.Equal(t, recordsChanged, phone.response())
	require.True(t, isStored(laptop.putRecord(2, 1, 0, 0)))
	time.Sleep(time.Second) // for the change to reach the other node
	require.Len(t, phone.listRecords(), 1)
	require.Equal(t, 1, countItems(t, a.server.State, recordstore.DataBucket))

	require.Contains(t, phone.ask(`{"t":"erase","req":1}`), `"ok":true`)
	require.Empty(t, laptop.listRecords())
	require.Zero(t, countItems(t, a.server.State, recordstore.DataBucket))
	time.Sleep(time.Second)
	_, used := host.OfServer(b.server).Records.Totals()
	require.Zero(t, used)
}

func TestRecords(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) { testRecordsOfTwoSessions(t, r, r) })
}

func TestRecordsInACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		a, _ := spiedRig(t, db)
		b, _ := spiedRig(t, db)
		testRecordsOfTwoSessions(t, a, b)
	})
}

func TestLimitsOfOneKeysRecords(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		p := r.login(testenv.NumberedIdentity(1), formExtended)
		require.Contains(t, p.putRecord(1, 0, 1, recordwire.MaxSize+1), "malformed")
		require.Contains(t, p.putRecord(1, 0, 1, 0), "malformed")
		require.Contains(t, p.putRecord(0, 0, 1, 1), "malformed")
		for id := range byte(recordwire.MaxRecords) {
			require.True(t, isStored(p.putRecord(id+1, 0, 1, 4096)))
		}
		require.Contains(t, p.putRecord(1, 1, 2, 4097), `"quota"`)
		require.True(t, isStored(p.putRecord(1, 1, 2, 1)))
		require.Contains(t, p.putRecord(100, 0, 1, 1), `"quota"`)
	})
}

func TestSourcesShareTheRoomForRecords(t *testing.T) {
	bubble(t, func(r *rig) { r.server.Limits.RecordBytes = 100_000 }, func(t *testing.T, r *rig) {
		first := r.loginFrom("192.0.2.1")
		require.True(t, isStored(first.putRecord(1, 0, 1, 2000)))
		require.True(t, isStored(r.loginFrom("192.0.2.1").putRecord(1, 0, 1, 2000)))
		require.Contains(t, r.loginFrom("192.0.2.1").putRecord(1, 0, 1, 2000), "its share")
		require.True(t, isStored(r.loginFrom("192.0.2.2").putRecord(1, 0, 1, 40_000)))
		require.True(t, isStored(r.loginFrom("192.0.2.3").putRecord(1, 0, 1, 40_000)))
		require.Contains(t, r.loginFrom("192.0.2.4").putRecord(1, 0, 1, 40_000), "no room")
		require.True(t, isStored(first.putRecord(1, 1, 2, 2000)), "a record that does not grow")
	})
}

func TestRecordsLastForAYearAfterALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		state := inbox.NewMemoryState(nil)
		// The relay is down in between, because a year of its timers takes long.
		after := func(pause time.Duration, f func(r *rig)) {
			time.Sleep(pause)
			r := newRig(t, func(r *rig) { r.server.State, r.bubbled = state, true })
			r.login(testenv.NumberedIdentity(9), formExtended).leave()
			time.Sleep(2 * time.Hour)
			f(r)
			require.NoError(t, r.server.Close())
		}
		active, absent := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		after(0, func(r *rig) {
			require.True(t, isStored(r.login(active, formExtended).putRecord(1, 0, 1, 10)))
			require.True(t, isStored(r.login(absent, formExtended).putRecord(1, 0, 1, 10)))
		})
		after(372*day, func(r *rig) {
			require.Equal(t, 2, countItems(t, state, recordstore.DataBucket))
			r.login(active, formExtended)
		})
		after(8*day, func(r *rig) {
			require.Equal(t, 1, countItems(t, state, recordstore.DataBucket))
			require.Len(t, r.login(active, formExtended).listRecords(), 1)
		})
	})
}
