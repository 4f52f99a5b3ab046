package client

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// TestSaveTo: who may send how much.
func TestSaveTo(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "files")
	alice, eve := testenv.NumberedIdentity(1).Public(), testenv.NumberedIdentity(3).Public()
	accept := SaveTo(dir, SaveLimits{Size: 100, Total: 250, From: func(k crypto.PublicKey) bool { return k == alice }})
	offer := func(from crypto.PublicKey, size, underway int64) error {
		got, err := accept(t.Context(), FileOffer{From: from, Size: size, Underway: underway})
		if err == nil {
			require.Equal(t, dir, got)
		}
		return err
	}
	require.Equal(t, ErrFileRefused, offer(eve, 1, 0))
	require.Equal(t, ErrFileLimit, offer(alice, 101, 0))
	require.NoDirExists(t, dir)
	require.NoError(t, offer(alice, 100, 150))
	info, err := os.Stat(dir)
	require.NoError(t, err)
	if runtime.GOOS != "windows" { // which has no permission bits
		require.Equal(t, os.FileMode(0o700)|os.ModeDir, info.Mode())
	}
	require.Equal(t, ErrFileLimit, offer(alice, 100, 151))
	require.Equal(t, ErrFileLimit, offer(alice, 100, 1<<62))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "there"), make([]byte, 200), 0o600))
	require.NoError(t, offer(alice, 50, 0))
	require.Equal(t, ErrFileLimit, offer(alice, 51, 0))
	require.NoError(t, os.WriteFile(filepath.Join(dir, transfer.PartialName(alice, [16]byte{})), make([]byte, 50), 0o600))
	require.NoError(t, offer(alice, 50, 0), "its own beginning does not count")

	few := SaveTo(dir, SaveLimits{Files: 3})
	_, err = few(t.Context(), FileOffer{From: eve})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "empty"), nil, 0o600))
	_, err = few(t.Context(), FileOffer{From: eve})
	require.Equal(t, ErrFileLimit, err)

	everybody := SaveTo(dir, SaveLimits{})
	_, err = everybody(t.Context(), FileOffer{From: eve, Size: 1 << 30})
	require.NoError(t, err)
	_, err = everybody(t.Context(), FileOffer{From: eve, Size: 1<<30 + 1})
	require.Equal(t, ErrFileLimit, err)
}

// The test detects a scan by whether SaveTo notices a file that another program has added.
func TestSaveToScansALargeDirectoryRarely(t *testing.T) {
	dir := t.TempDir()
	for i := range manyFiles {
		require.NoError(t, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600))
	}
	synctest.Test(t, func(t *testing.T) {
		const total = 2 * rescanBytes
		accept := SaveTo(dir, SaveLimits{Total: total, Files: manyFiles + 3})
		offer := func(size int64) error {
			_, err := accept(t.Context(), FileOffer{Size: size})
			return err
		}
		resize := func(size int64) { require.NoError(t, os.Truncate(filepath.Join(dir, "0"), size)) }
		for name, nextOffer := range map[string]func() error{
			"time":  func() error { time.Sleep(rescanAfter); return offer(1) },
			"bytes": func() error { return offer(rescanBytes) },
			"files": func() error { require.NoError(t, offer(1)); return offer(1) },
		} {
			resize(0)
			require.NoError(t, offer(1), name)
			resize(total)
			require.NoError(t, offer(1), "the scan is reused")
			require.Equal(t, ErrFileLimit, nextOffer(), name)
		}

		resize(total - 10)
		require.NoError(t, offer(6))
		resize(total - 4)
		require.Equal(t, ErrFileLimit, offer(6), "accepted files count without a scan")
	})
}
