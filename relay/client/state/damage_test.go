package state

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// sampleLogs returns a log with a=1, and the same log after b=2 was added.
func sampleLogs(t testing.TB) (before, after []byte) {
	dir := t.TempDir()
	s := open(t, dir)
	put(t, s, "bucket", "a", "1")
	before = committedLog(t, dir)
	put(t, s, "bucket", "b", "2")
	return before, committedLog(t, dir)
}

func setLog(t testing.TB, dir string, content []byte) {
	require.NoError(t, os.WriteFile(filepath.Join(dir, logName), content, 0o600))
}

func TestDamageIsReportedAndKept(t *testing.T) {
	t.Parallel()
	_, log := sampleLogs(t)
	dir := t.TempDir()
	for i := range log {
		flipped := bytes.Clone(log)
		flipped[i] ^= 0x80
		for _, content := range [][]byte{log[:i], flipped} {
			setLog(t, dir, content)
			_, err := Open(dir)
			require.ErrorIs(t, err, ErrDamaged, "at byte %d", i)
			require.ErrorContains(t, err, logName)
			require.Equal(t, content, readLog(t, dir))
		}
	}
}

func TestDamageWhileOpen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, other := open(t, dir), open(t, dir)
	put(t, s, "b", "k", "v")
	log := committedLog(t, dir)
	setLog(t, dir, log[:len(log)-1])
	assert.ErrorIs(t, s.Put(t.Context(), "b", "k", nil), ErrDamaged)
	_, _, err := other.Get(t.Context(), "b", "k")
	assert.ErrorIs(t, err, ErrDamaged)
	assert.Equal(t, log[:len(log)-1], readLog(t, dir))

	require.NoError(t, os.Remove(filepath.Join(dir, logName)))
	assert.ErrorIs(t, s.Put(t.Context(), "b", "k", nil), os.ErrNotExist)
}

// After a crash, the header may be that from before the last write, of which any part may be there.
func TestInterruptedWrite(t *testing.T) {
	t.Parallel()
	before, after := sampleLogs(t)
	frame := after[len(before):]
	dir := fastDir(t)
	for n := range len(frame) + 1 {
		for _, padding := range [][]byte{nil, make([]byte, 100)} {
			setLog(t, dir, slices.Concat(before, frame[:n], padding))
			want := []string{"a=1", "c=3"}
			if n == len(frame) {
				want = []string{"a=1", "b=2", "c=3"}
			}
			s := open(t, dir)
			put(t, s, "bucket", "c", "3")
			require.Equal(t, want, contents(t, open(t, dir), "bucket"), "with %d bytes", n)
		}
	}
}

func TestNewerFormatIsKept(t *testing.T) {
	t.Parallel()
	_, log := sampleLogs(t)
	binary.BigEndian.PutUint32(log[len(magic):], formatVersion+1)
	binary.BigEndian.PutUint32(log[headerSize-4:], crc32.Checksum(log[:headerSize-4], castagnoli))
	dir := t.TempDir()
	setLog(t, dir, log)
	_, err := Open(dir)
	assert.ErrorIs(t, err, errNewer)
	assert.Equal(t, log, readLog(t, dir))
}

// FuzzLog reads its input as a whole file and, to get past the checksums, as the content of a frame.
func FuzzLog(f *testing.F) {
	before, after := sampleLogs(f)
	f.Add(after)
	f.Add(before[headerSize+frameHeadSize:])
	f.Fuzz(func(t *testing.T, b []byte) {
		dir := t.TempDir()
		setLog(t, dir, b)
		log := &logFile{path: filepath.Join(dir, logName)}
		if err := log.refresh(); err == nil {
			require.Equal(t, log.read.encode(), b[:headerSize])
		}

		changes, ok := decodeChanges(b)
		if !ok {
			return
		}
		at := header{1, headerSize}
		again, _ := decodeFrames(at, encodeFrame(at, changes))
		require.Equal(t, changes, again)
	})
}
