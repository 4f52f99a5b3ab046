package transfer

import (
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// TestPartialNames: which names files get, and what becomes of hidden ones.
func TestPartialNames(t *testing.T) {
	dir := t.TempDir()
	sum := sha256.Sum256(nil)
	k := func(n byte) key { return key{id: [16]byte{n}} }
	open := func(n byte) *partial {
		p, err := openPartial(t.Context(), dir, k(n), layout{})
		require.NoError(t, err)
		return p
	}
	for name, want := range map[string]string{
		"a.tar.gz": "a.tar.gz", ".hidden": "_.hidden", "-rf": "_-rf",
		strings.Repeat("é", 127) + "x": strings.Repeat("é", 127) + "x",
	} {
		got, err := open(1).finish(name, sum)
		require.NoError(t, err)
		require.Equal(t, filepath.Join(dir, want), got)
		got, err = open(1).finish(name, sum)
		require.NoError(t, err)
		require.NotEqual(t, filepath.Join(dir, want), got)
		require.LessOrEqual(t, len(filepath.Base(got)), 255)
	}
	require.FileExists(t, filepath.Join(dir, "a (2).tar.gz"))

	// After a crash between the two names of a file, it has the one.
	p := open(2)
	require.NoError(t, os.Link(filepath.Join(dir, p.name), filepath.Join(dir, "twice")))
	got, err := p.finish("twice", sum)
	require.NoError(t, err)
	require.Equal(t, filepath.Join(dir, "twice"), got)

	// Hidden files that nothing will come for are removed, others are not.
	for n := byte(3); n < 6; n++ {
		open(n).close()
	}
	old := time.Now().Add(-15 * 24 * time.Hour)
	for _, name := range []string{PartialName(crypto.PublicKey{}, k(3).id), PartialName(crypto.PublicKey{}, k(4).id), "twice"} {
		require.NoError(t, os.Chtimes(filepath.Join(dir, name), old, old))
	}
	var sweeps sweeper
	p = open(4)
	defer p.close()
	sweeps.sweep(p)
	require.NoFileExists(t, filepath.Join(dir, PartialName(crypto.PublicKey{}, k(3).id)))
	require.FileExists(t, filepath.Join(dir, PartialName(crypto.PublicKey{}, k(4).id)))
	require.FileExists(t, filepath.Join(dir, PartialName(crypto.PublicKey{}, k(5).id)))
	require.FileExists(t, filepath.Join(dir, "twice"))

	// The directory is read again only after a while.
	fifth := filepath.Join(dir, PartialName(crypto.PublicKey{}, k(5).id))
	require.NoError(t, os.Chtimes(fifth, old, old))
	sweeps.sweep(p)
	require.FileExists(t, fifth)
	sweeps.since = sweeps.since.Add(-sweepEvery)
	sweeps.sweep(p)
	require.NoFileExists(t, fifth)
}

// TestLayout: the sums of parts.
func TestLayout(t *testing.T) {
	for _, size := range []int64{0, 1, part, 2*part + 1, 10 * part, filepart.MaxFileSize} {
		for _, first := range []int64{0, 1, FirstPartSize, part} {
			if first > size {
				continue
			}
			l := layout{size, first}
			n := l.parts()
			require.Equal(t, size, l.offset(n), "%+v", l)
			require.Zero(t, l.length(n))
			require.LessOrEqual(t, n-1, int64(1<<32-1))
			require.Equal(t, n, l.whole(size))
			require.Zero(t, l.whole(size+1))
			for _, i := range []int64{1, 2, n - 1} {
				if i < 1 || i >= n {
					continue
				}
				require.Positive(t, l.length(i))
				require.Equal(t, l.offset(i+1), l.offset(i)+int64(l.length(i)))
				require.Equal(t, i, l.whole(l.offset(i)))
				if l.offset(i) > l.first {
					require.Equal(t, i-1, l.whole(l.offset(i)-1))
				}
			}
		}
	}
}

// The operating system reports a failed write to only one sync.
func TestFailedBackgroundSyncFailsTheFile(t *testing.T) {
	testenv.Medium(t)
	data := make([]byte, syncEvery)
	for name, next := range map[string]func(*partial) error{
		"write": func(p *partial) error { return p.write(data) },
		"sync":  (*partial).sync,
		"finish": func(p *partial) error {
			_, err := p.finish("a", [32]byte(p.hash.Sum(nil)))
			return err
		},
	} {
		p, err := openPartial(t.Context(), t.TempDir(), key{}, layout{})
		require.NoError(t, err)
		require.NoError(t, p.write(data))
		require.NotNil(t, p.syncing)
		require.NoError(t, <-p.syncing)
		p.syncing <- io.ErrShortWrite
		require.ErrorIs(t, next(p), io.ErrShortWrite, name)
		p.close()
	}
}
