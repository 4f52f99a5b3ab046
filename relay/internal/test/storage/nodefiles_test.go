package storage

import (
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/node"
)

// withClient starts a Node, lets a client use it, and closes both. It returns what the Node has logged.
func withClient(t *testing.T, c node.Config, use func(*client.Client)) string {
	var log logBuffer
	c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	n := start(t, c)
	defer n.Close()
	user, err := client.New(testContext(t), &client.Config{Identity: testenv.Identity(t), Dial: n.Dialer("brep"), Logger: quiet})
	require.NoError(t, err)
	defer user.Close()
	use(user)
	return log.String()
}

// A storedFile is uploaded to one Node, and downloaded from others.
type storedFile struct {
	t   *testing.T
	ref files.Ref
}

func (f *storedFile) upload(c *client.Client) {
	var err error
	f.ref, err = files.Put(testContext(f.t), c, strings.NewReader("a photo"), nil)
	require.NoError(f.t, err)
}

func (f *storedFile) download(c *client.Client) {
	file, err := files.Open(testContext(f.t), c, f.ref)
	require.NoError(f.t, err)
	defer file.Close()
	content, err := io.ReadAll(file)
	require.NoError(f.t, err)
	require.Equal(f.t, "a photo", string(content))
}

func TestFilesMoveFromTheStateToTheirOwnStore(t *testing.T) {
	t.Parallel()
	db, id, file := openDisk(t, t.TempDir()), testenv.Identity(t), &storedFile{t: t}
	withoutFiles := testStore{db.Inbox(), db.State()}
	require.Contains(t, withClient(t, node.Config{Identity: id, Store: withoutFiles}, file.upload), `files="with the state`)
	require.NotContains(t, withClient(t, node.Config{Identity: id, Store: withoutFiles}, file.download), "level=WARN")

	own := node.Config{Identity: id, Store: withoutFiles, Files: blob.NewDir(t.TempDir())}
	require.Contains(t, withClient(t, own, file.download), "moving the files")
	require.NotContains(t, withClient(t, own, file.download), "moving the files")
}

func TestFilesInAnEarlierStoreAreReported(t *testing.T) {
	t.Parallel()
	db, id, file := openDisk(t, t.TempDir()), testenv.Identity(t), &storedFile{t: t}
	withClient(t, node.Config{Identity: id, Store: db}, file.upload)
	for _, c := range []node.Config{{Store: struct{ node.Store }{db}}, {Store: db, Files: blob.NewDir(t.TempDir())}} {
		require.Regexp(t, "level=WARN.*files that were stored earlier", withClient(t, c, func(*client.Client) {}))
	}
	require.NotContains(t, withClient(t, node.Config{Identity: id, Store: db}, file.download), "level=WARN")
}

func TestNoFilesInMemoryBesideDurableChats(t *testing.T) {
	t.Parallel()
	store := testStore{openDisk(t, t.TempDir()).Inbox(), inbox.NewMemoryState(nil)}
	log := withClient(t, node.Config{Store: store}, func(c *client.Client) {
		_, err := files.Put(testContext(t), c, strings.NewReader("a photo"), nil)
		require.ErrorIs(t, err, files.ErrUnsupported)
	})
	require.Regexp(t, "level=WARN.*files=off.*Store.State", log)
}

func TestDurableFilesNeedAnInboxThatSaysSo(t *testing.T) {
	t.Parallel()
	db := openDisk(t, t.TempDir())
	store := testStore{struct{ inbox.Store }{db.Inbox()}, db.State()}
	_, err := node.New(node.Config{Identity: testenv.Identity(t), Store: store, Files: db.Files(), Logger: quiet})
	require.ErrorContains(t, err, "Config.Durable")
}
