package admin_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

const noteBucket = "file-uploaders"

var victim, bystander = crypto.PublicKey{1}, crypto.PublicKey{2}

func (r *testRelay) keeper() *filestore.Keeper { return host.OfServer(r.srv).Files.Keeper }

func (r *testRelay) beginUpload(id byte, by crypto.PublicKey) error {
	err := r.keeper().Create(r.t.Context(), fileframe.ID{id}, filestore.Uploader{Key: by}, 1)
	if err != nil {
		return err
	}
	return r.keeper().Write(r.t.Context(), fileframe.ID{id}, 0, []byte{id})
}

func (r *testRelay) finishUpload(id byte, by crypto.PublicKey, ttl int64) error {
	_, err := r.keeper().Finish(r.t.Context(), fileframe.ID{id}, filestore.Uploader{Key: by}, 1, ttl, true)
	return err
}

// upload stores a file, and lets a second pass.
func (r *testRelay) upload(id byte, by crypto.PublicKey, ttl int64) {
	require.NoError(r.t, r.beginUpload(id, by))
	require.NoError(r.t, r.finishUpload(id, by, ttl))
	time.Sleep(time.Second)
}

// uploads returns the first byte of each listed id in hex, followed by a question mark if the upload is unfinished.
func (r *testRelay) uploads(filter admin.UploadFilter, n int) (ids []string) {
	list, err := r.Uploads(r.t.Context(), filter, n)
	require.NoError(r.t, err)
	for _, u := range list.Uploads {
		id := u.ID[:2]
		if u.Unfinished {
			id += "?"
		}
		ids = append(ids, id)
	}
	return ids
}

func (r *testRelay) countItems(bucket string) (n int) {
	time.Sleep(time.Second) // for work in the background
	for _, err := range r.srv.State.Range(r.t.Context(), bucket, "") {
		require.NoError(r.t, err)
		n++
	}
	return n
}

func TestUploadsSinceATheft(t *testing.T) {
	for _, clustered := range []bool{false, true} {
		t.Run(fmt.Sprint("clustered=", clustered), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				files := new(blob.Memory)
				if !clustered {
					r := start(t, &relay.Server{Files: files, Authenticate: admitAll})
					testUploadsSinceATheft(t, r, r)
					return
				}
				db := clustertest.New()
				a := start(t, &relay.Server{Files: files, Authenticate: admitAll, Cluster: db.Node()})
				b := start(t, &relay.Server{Files: files, Authenticate: admitAll, Cluster: db.Node()})
				testUploadsSinceATheft(t, a, b)
			})
		})
	}
}

func testUploadsSinceATheft(t *testing.T, a, b *testRelay) {
	require.NoError(t, a.beginUpload(8, victim))
	a.upload(9, victim, 0)
	stolen := admin.UploadFilter{Uploader: victim, Since: time.Now()}
	a.upload(7, victim, 0)
	a.upload(6, bystander, 0)
	require.NoError(t, b.finishUpload(8, victim, 0))
	a.upload(5, bystander, 0)
	require.NoError(t, a.beginUpload(4, victim))
	// Repeating the last request changes nothing, so nobody can pass a file off as a later one or as somebody else's.
	require.NoError(t, a.finishUpload(9, victim, 0))
	require.NoError(t, a.finishUpload(7, bystander, 0))

	assert.Equal(t, []string{"07", "08", "04?"}, b.uploads(stolen, 0))
	assert.Equal(t, []string{"07"}, b.uploads(stolen, 1))
	everybody := admin.UploadFilter{Since: stolen.Since}
	assert.Equal(t, []string{"07", "06", "05", "08", "04?"}, b.uploads(everybody, 0))
	_, err := b.EraseUploads(t.Context(), everybody)
	require.Error(t, err)
	erased, err := b.EraseUploads(t.Context(), stolen)
	require.NoError(t, err)
	assert.Equal(t, admin.ErasedFiles{Files: 3}, erased)
	assert.Error(t, a.finishUpload(4, victim, 0))
	_, err = a.keeper().LinkSize(t.Context(), fileframe.ID{7})
	assert.ErrorIs(t, err, filestore.ErrNotFound)
	assert.Equal(t, []string{"09"}, a.uploads(admin.UploadFilter{Uploader: victim}, 0))
	assert.Equal(t, []string{"06", "05"}, a.uploads(admin.UploadFilter{Uploader: bystander}, 0))
	assert.Equal(t, 3, a.countItems(noteBucket))
}

func TestNotesGoWithTheirFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, files := inbox.NewMemoryState(nil), new(blob.Memory)
		r := start(t, &relay.Server{State: state, Files: files, Authenticate: admitAll})
		require.NoError(t, r.login(testenv.Identity(t), false)) // which starts the periodic work
		r.upload(1, victim, 0)
		r.upload(2, victim, 0)
		r.upload(3, victim, 100)
		require.NoError(t, r.beginUpload(4, victim))
		time.Sleep(3 * time.Minute)
		assert.Equal(t, 3, r.countItems(noteBucket), "after an expiry")

		id := fileframe.ID{1}
		require.NoError(t, state.Delete(t.Context(), "files", string(id[:]))) // as an earlier release does
		assert.Equal(t, []string{"02", "04?"}, r.uploads(admin.UploadFilter{Uploader: victim}, 0))
		require.NoError(t, r.srv.Close())
		time.Sleep(25 * time.Hour)

		public := start(t, &relay.Server{State: state, Files: files})
		require.NoError(t, public.login(testenv.Identity(t), false))
		public.upload(5, victim, 0)
		time.Sleep(3 * time.Minute)
		assert.Equal(t, 2, public.countItems(noteBucket), "a public relay cleans up")
		assert.Equal(t, []string{"02"}, public.uploads(admin.UploadFilter{}, 0), "and notes no uploader")
	})
}

// A notelessState cannot store notes while failing is set.
type notelessState struct {
	inbox.State
	failing bool
}

func (s *notelessState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if bucket == noteBucket && s.failing {
		return errors.New("injected failure")
	}
	return s.State.Put(ctx, bucket, key, value)
}

func TestNoFileWithoutItsNote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := &notelessState{State: inbox.NewMemoryState(nil)}
		r := start(t, &relay.Server{State: state, Files: new(blob.Memory), Authenticate: admitAll})
		require.NoError(t, r.beginUpload(1, victim))
		state.failing = true
		assert.Error(t, r.finishUpload(1, victim, 0))
		assert.Error(t, r.beginUpload(2, victim))
		assert.Equal(t, 1, r.countItems("files"))
		assert.Equal(t, []string{"01?"}, r.uploads(admin.UploadFilter{Uploader: victim}, 0))
	})
}
