//go:build long || medium

package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
)

const diskSize = 16 << 20

// onSmallDisk starts a relay whose files are limited only by the small disk of its --data.
func onSmallDisk(t *testing.T) (data string, ann, bob servetest.User) {
	testenv.Long(t)
	t.Parallel()
	data = t.TempDir()
	if err := syscall.Mount("tmpfs", data, "tmpfs", 0, "size=16m"); err != nil {
		t.Skipf("needs the right to mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(data, syscall.MNT_DETACH)) })
	relay := servetest.Serve(t, "--data", data, "--limits", "off", "--limit", "file-store-bytes=1GiB")
	return data, userAt(t, relay.Addr), userAt(t, relay.Addr)
}

func requireNoRoom(t *testing.T, err error) {
	t.Helper()
	var refusal *client.RefusedError
	require.ErrorAs(t, err, &refusal)
	require.Equal(t, frame.CodeStorageFull, refusal.Code, err)
	require.Contains(t, refusal.Reason, "disk")
}

func TestFilesFillTheDisk(t *testing.T) {
	data, ann, bob := onSmallDisk(t)
	ctx, content := patiently(t), make([]byte, diskSize)
	_, err := files.Put(ctx, ann.Client, bytes.NewBuffer(content), nil) // the size is unknown, so it starts
	requireNoRoom(t, err)
	servetest.Eventually(t, "the segments are deleted", func() bool { return localSegments(data) == nil })

	first := upload(t, ann, smallSize, nil)
	for _, size := range []int{1 << 20, 50 << 10} {
		for err = nil; err == nil; {
			_, err = files.Put(ctx, ann.Client, bytes.NewReader(content[:size]), nil)
		}
		requireNoRoom(t, err)
	}
	converse(t, ann, bob)
	first.download(t, bob, nil)
}

// Erasing the failed upload gives back the room that messages need, although its record cannot be changed at first.
func TestAnotherProgramFillsTheDiskDuringUpload(t *testing.T) {
	data, ann, bob := onSmallDisk(t)
	content := make([]byte, diskSize)
	_, err := files.Put(patiently(t), ann.Client, interrupted(bytes.NewReader(content), len(content), func() {
		servetest.Eventually(t, "segments are on the disk", func() bool { return len(localSegments(data)) >= 7 })
		require.ErrorIs(t, os.WriteFile(filepath.Join(data, "other"), content, 0o600), syscall.ENOSPC)
	}), nil)
	requireNoRoom(t, err)
	servetest.Eventually(t, "the segments are deleted", func() bool { return localSegments(data) == nil })
	servetest.Eventually(t, "the relay has noticed the free space", func() bool {
		_, err := ann.Send(t.Context(), testenv.Identity(t).Public(), client.Text("hello"), client.Until(client.Stored))
		return err == nil
	})
	converse(t, ann, bob)
}
