//go:build (long || medium) && linux

package direct

import (
	"crypto/sha256"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/netns"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// A transfer is a sotto share and its sotto get.
type transfer struct {
	share, get *process
	saved      string // the path of the received file
}

func (w *world) startTransfer(from, to *user, path string) *transfer {
	share := from.start(from.commandLine("share", path, "--name", "data", "--relay", w.url, "--json")...)
	var announced struct{ Code string }
	require.NoError(w.t, json.NewDecoder(share.stdout).Decode(&announced))
	get := to.start(to.commandLine("get", announced.Code, "--yes", "--relay", w.url)...)
	return &transfer{share, get, filepath.Join(to.home, "data")}
}

// finish checks that both sides succeed, and that the received file has this SHA-256 hash.
func (tr *transfer) finish(t *testing.T, hash []byte) {
	require.NoError(t, tr.share.cmd.Wait())
	require.NoError(t, tr.get.cmd.Wait())
	saved, err := os.ReadFile(tr.saved)
	require.NoError(t, err)
	require.Equal(t, [sha256.Size]byte(hash), sha256.Sum256(saved))
}

// shareFile transfers a random file, and returns the fraction of it that went through the relay.
func (w *world) shareFile(from, to *user, size int) (tr *transfer, relayedShare float64) {
	data := make([]byte, size)
	_, _ = randomData(w.t).Read(data) // never fails
	hash := sha256.Sum256(data)
	require.NoError(w.t, os.WriteFile(filepath.Join(from.home, "file"), data, 0o600))
	relayed := w.relayedDuring(func() {
		tr = w.startTransfer(from, to, "file")
		tr.finish(w.t, hash[:])
	})
	return tr, float64(relayed) / float64(size)
}

func TestShareOnOneLAN(t *testing.T) {
	long(t)
	w := withoutSTUN(t)
	from, to := w.oneLAN(slowUplink) // which leaves time for several attempts before half is sent
	tr, relayedShare := w.shareFile(from, to, 64<<20)
	require.Less(t, relayedShare, 0.5)
	require.Contains(t, tr.share.log(), saysDirect)
	require.Contains(t, tr.get.log(), saysDirect)
}

// Data flows one way, so only one side has a queue in front of its uplink.
func TestShareThroughNATsThatReset(t *testing.T) {
	long(t)
	w := withSTUN(t)
	tr := w.startTransfer(w.behind(netns.Reset, distant), w.behind(netns.Reset, distant), "-")
	hash, data := sha256.New(), randomData(t)
	servetest.Eventually(t, "data bypasses the relay", func() bool {
		const size = 2 << 20
		relayed := w.relayedDuring(func() {
			_, err := io.CopyN(io.MultiWriter(tr.share.stdin, hash), data, size)
			require.NoError(t, err)
		})
		return relayed < size/20 && tr.share.says(saysDirect) && tr.get.says(saysDirect)
	})
	logFirstAttempt(tr.get)
	require.NoError(t, tr.share.stdin.Close())
	tr.finish(t, hash.Sum(nil))
}
