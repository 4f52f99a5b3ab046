package admin_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
)

const day = 24 * time.Hour

// keeping is like singleAndCluster, for public relays that keep files for a century and sweep once a day.
func keeping(t *testing.T, test func(t *testing.T, a, b *testRelay)) {
	limits := relay.Limits{FileTTL: 100 * 365 * day, PurgeInterval: day}
	t.Run("single", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := start(t, &relay.Server{Inbox: inbox.NewMemory(nil), Files: new(blob.Memory), Limits: limits})
			test(t, r, r)
		})
	})
	t.Run("cluster", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db, files := clustertest.New(), new(blob.Memory)
			node := func() *testRelay { return start(t, &relay.Server{Cluster: db.Node(), Files: files, Limits: limits}) }
			test(t, node(), node())
		})
	})
}

// frees runs erase as a dry run and then for real, and returns the result. It checks that the dry run erases nothing,
// and predicts the result.
func frees(t *testing.T, erase func(context.Context, admin.AgeFilter) (admin.Freed, error), before time.Time) admin.Freed {
	t.Helper()
	predicted, err := erase(t.Context(), admin.AgeFilter{Before: before, DryRun: true})
	require.NoError(t, err)
	freed, err := erase(t.Context(), admin.AgeFilter{Before: before})
	require.NoError(t, err)
	require.Equal(t, predicted, freed)
	again, err := erase(t.Context(), admin.AgeFilter{Before: before})
	require.NoError(t, err)
	require.Zero(t, again.Count)
	return freed
}

func (r *testRelay) put(to relay.Address, stored time.Time, data []byte) {
	require.NoError(r.t, r.login(testenv.Identity(r.t), false)) // a node has its stores once it has started
	done := make(chan error, 1)
	e := &inbox.Entry{To: to, From: name("sender").Address, Stored: stored, Data: data}
	r.srv.Inbox.Put(r.t.Context(), e, inbox.Quota{}, func(result inbox.Result) { done <- result.Err })
	require.NoError(r.t, <-done)
}

func logAddress(id logs.ID) relay.Address {
	return relay.Address{Realm: relay.RealmLog, Name: string(id[:])}
}

// putGroup stores a roster, and a feed with an entry for each time.
func (r *testRelay) putGroup(n byte, made, rekeyed time.Time, posts ...time.Time) logs.ID {
	signed, err := roster.Sign(r.id, roster.Roster{
		Admins: roster.SignAdmins(r.id, crypto.GroupID{n}, 1, nil), Serial: 1, Epoch: uint32(rekeyed.Unix()),
		Relay: crypto.PublicKey{9}, KeyBlock: make([]byte, 4),
	})
	require.NoError(r.t, err)
	id := signed.Address().Roster()
	f := frame.Brep{Type: frame.TypeRoster, Payload: append(append([]byte{0}, signed.Encoded...), signed.KeyBlock...)}
	r.put(logAddress(id), made, f.Append(nil))
	feed := id
	feed[len(logs.Group{})] = byte(logs.KindFeed)
	for _, at := range posts {
		r.put(logAddress(feed), at, []byte("post"))
	}
	return id
}

func TestPurgeOld(t *testing.T) {
	keeping(t, func(t *testing.T, a, b *testRelay) {
		now, old := time.Now(), time.Now().Add(-400*day)
		ann, bob := name("ann").Address, relay.KeyAddress(crypto.PublicKey{1})
		a.put(ann, old, []byte("old"))
		a.put(bob, now, []byte("new"))
		a.put(bob, old, []byte("from a mesh"))
		a.putGroup(1, old, old, old)
		assert.Equal(t, admin.Freed{Count: 2, Bytes: 14}, frees(t, b.PurgeOld, now.Add(-365*day)))

		inboxes, err := a.Inboxes(t.Context(), 0)
		require.NoError(t, err)
		require.Len(t, inboxes.Inboxes, 1)
		assert.EqualValues(t, len("new"), inboxes.Inboxes[0].Bytes)
		kept, err := a.Logs(t.Context(), 0)
		require.NoError(t, err)
		assert.Equal(t, 2, kept.Total)
	})
}

func TestEraseUnusedGroups(t *testing.T) {
	keeping(t, func(t *testing.T, a, b *testRelay) {
		now, old := time.Now(), time.Now().Add(-400*day)
		unused := a.putGroup(1, old, old, old, old)
		a.putGroup(2, old, old, old, now) // has a recent post
		a.putGroup(3, old, now, old)      // has removed a member
		a.putGroup(4, now, old)           // is new here
		freed := frees(t, b.EraseUnusedGroups, now.Add(-365*day))
		assert.Equal(t, 1, freed.Count)
		assert.Positive(t, freed.Bytes)

		kept, err := a.Logs(t.Context(), 0)
		require.NoError(t, err)
		entries := 0
		for _, l := range kept.Logs {
			entries += l.Entries
		}
		assert.Equal(t, 3+2+1, entries)
		count, _, err := a.srv.Inbox.Count(t.Context(), logAddress(unused))
		require.NoError(t, err)
		assert.Zero(t, count)
	})
}

func TestEraseOldFiles(t *testing.T) {
	keeping(t, func(t *testing.T, a, b *testRelay) {
		a.upload(1, victim, 0)
		a.upload(2, victim, 0)
		unnoted := fileframe.ID{2}
		require.NoError(t, a.srv.State.Delete(t.Context(), noteBucket, string(unnoted[:])))
		require.NoError(t, a.beginUpload(3, victim))
		time.Sleep(time.Second)
		before := time.Now()
		a.upload(4, victim, 60) // it expires first, but is not old
		assert.Equal(t, admin.Freed{Count: 1, Bytes: 16<<10 + 1, UnknownFiles: 1}, frees(t, b.EraseOldFiles, before))

		var kept []byte
		for f, err := range a.keeper().Files(t.Context()) {
			require.NoError(t, err)
			assert.Zero(t, f.Uploader, "a public relay notes no key")
			kept = append(kept, f.ID[0])
		}
		assert.Equal(t, []byte{2, 3, 4}, kept)
	})
}

func TestRecordOfAnErasedFileStaysFor90Days(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := inbox.NewMemoryState(nil)
		run := func() *testRelay {
			r := start(t, &relay.Server{State: state, Files: new(blob.Memory), Limits: relay.Limits{FileTTL: 100 * 365 * day}})
			r.keeper().Clean()
			synctest.Wait()
			return r
		}
		r := run()
		r.upload(1, victim, 0)
		_, _, err := r.keeper().Erase(t.Context(), fileframe.ID{1})
		require.NoError(t, err)
		synctest.Wait()
		require.NoError(t, r.srv.Close())

		time.Sleep(89 * day)
		r = run()
		assert.Error(t, r.keeper().Create(t.Context(), fileframe.ID{1}, filestore.Uploader{}, 1), "the id is still taken")
		require.NoError(t, r.srv.Close())
		time.Sleep(day)
		assert.Zero(t, run().countItems("files"))
	})
}

func TestEraseUnusedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := inbox.NewMemoryState(nil)
		absent, returning := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		r := start(t, &relay.Server{State: state})
		for _, id := range []*crypto.Identity{absent, returning} {
			require.NoError(t, r.login(id, false))
			w := recordstore.Writer{Key: id.Public(), MayAdd: func(int) bool { return true }}
			put := &recordwire.Message{Version: recordwire.Version{1}, Data: []byte("record")}
			require.NoError(t, host.OfServer(r.srv).Records.Put(t.Context(), w, put))
		}
		require.NoError(t, r.srv.Close())
		time.Sleep(100 * day)

		r = start(t, &relay.Server{State: state})
		require.NoError(t, r.login(testenv.NumberedIdentity(3), false))
		table := host.OfServer(r.srv).Records
		require.NoError(t, table.Renew(t.Context(), returning.Public()))
		assert.Zero(t, frees(t, r.EraseUnusedRecords, time.Now().Add(-95*day)), "a login in the first week leaves no trace")
		_, all := table.Totals()
		assert.Equal(t, admin.Freed{Count: 1, Bytes: all / 2}, frees(t, r.EraseUnusedRecords, time.Now().Add(-90*day)))
		kept, err := table.List(t.Context(), returning.Public())
		require.NoError(t, err)
		assert.Len(t, kept, 1)
	})
}

type doubtingState struct{ inbox.State }

func (doubtingState) DoubtsClock() bool { return true }

func TestErasingByAgeNeedsAPastTimeAndATrustedClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := doubtingState{inbox.NewMemoryState(nil)}
		r := start(t, &relay.Server{Inbox: inbox.NewMemory(nil), State: state, Files: new(blob.Memory)})
		for _, erase := range []func(context.Context, admin.AgeFilter) (admin.Freed, error){
			r.PurgeOld, r.EraseUnusedGroups, r.EraseOldFiles, r.EraseUnusedRecords,
		} {
			for _, before := range []time.Time{{}, time.Now().Add(time.Hour)} {
				_, err := erase(t.Context(), admin.AgeFilter{Before: before})
				assert.ErrorContains(t, err, "a time in the past")
			}
			_, err := erase(t.Context(), admin.AgeFilter{Before: time.Now()})
			assert.ErrorContains(t, err, "clock may be wrong")
		}
	})
}
