//go:build long || medium

package share

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/testenv"
)

var errCut = errors.New("the link was cut")

// copyOnce runs the two ends of a transfer of the folder source, until limit bytes of content have arrived. It
// returns how many have.
func copyOnce(t *testing.T, source, target string, limit int) (arrived int, err error) {
	s := &sources{paths: []string{source}, offer: offer{Items: []item{{Name: []byte("top")}}}}
	require.NoError(t, s.list())
	d, tree := beginIn(t, target, &s.offer)
	resumes := tree.CanResume()
	messages, answers, cut := make(chan []byte), make(chan []byte, maxUnanswered), make(chan struct{})
	w := newContentWriter(func(m ...byte) error {
		select {
		case messages <- bytes.Clone(m):
			return nil
		case <-cut:
			return errCut
		}
	}, nil)
	sink := &recordWriter{out: directOutput{w}}
	if resumes {
		sink.out = &resumingOutput{content: w, answer: func() ([]byte, error) {
			select {
			case lacks := <-answers:
				return lacks, nil
			case <-cut:
				return nil, errCut
			}
		}}
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		if new(archive.Packer).Pack(sink, source, "top", s.listings[0]) == nil && sink.Close() == nil {
			_ = w.send(msgEnd)
		}
	}()
	content := &contentReader{
		next: func() (byte, []byte, error) {
			m := <-messages
			if arrived += len(m); arrived > limit {
				return 0, nil, errCut
			}
			return m[0], m[1:], nil
		},
		answer: func(hashes []byte) error {
			lacks, err := lacking(hashes, tree.Has)
			answers <- lacks[1:]
			return err
		},
	}
	if _, _, err = unpack(&s.offer, content, tree, new(atomic.Int64)); err == nil {
		_, err = d.commit(func() error { return nil })
	}
	close(cut)
	<-sent
	d.close(err != nil)
	return arrived, err
}

// mutate changes a few entries of a folder, with few names, so that they often change their type.
func mutate(t *testing.T, r *rand.Rand, dir string) {
	for range 1 + r.IntN(6) {
		path := dir
		for range r.IntN(3) {
			path = filepath.Join(path, string(rune('a'+r.IntN(3))))
			if info, err := os.Lstat(path); err != nil || !info.IsDir() {
				require.NoError(t, errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o700)))
			}
		}
		path = filepath.Join(path, []string{"a", "b", "x:", "x_"}[r.IntN(4)]) // the last two have one key
		kind := r.IntN(8)
		if info, err := os.Lstat(path); err == nil && (kind < 2 || !info.Mode().IsRegular()) {
			require.NoError(t, os.RemoveAll(path))
		}
		if kind == 0 {
			require.NoError(t, os.Symlink("..", path))
			continue
		}
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
		require.NoError(t, err)
		offset := func() int64 { return r.Int64N(5) * archive.BlockSize / 2 * r.Int64N(3) }
		for range r.IntN(3) {
			_, err := f.WriteAt(bytes.Repeat([]byte{byte(r.IntN(3))}, int(offset())+r.IntN(3)), offset())
			require.NoError(t, err)
		}
		if kind < 4 { // cuts it, or adds a hole
			require.NoError(t, f.Truncate(offset()+r.Int64N(2)))
		}
		require.NoError(t, errors.Join(f.Chmod(0o600|fs.FileMode(r.IntN(2))<<6), f.Close()))
	}
}

func describe(t *testing.T, dir string) map[string]string {
	tree := make(map[string]string)
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		var data []byte
		if err == nil && info.Mode().IsRegular() {
			data, err = os.ReadFile(path)
		}
		tree[path[len(dir):]] = fmt.Sprintf("%v %d %x", info.Mode()&^0o077, len(data), sha256.Sum256(data))
		return err
	}))
	return tree
}

func TestResumedTransferEqualsTheLatestSource(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the source has file names with colons")
	}
	r := testenv.Rand(t)
	rounds := 200
	if testenv.Quick() {
		rounds = 20
	}
	source := t.TempDir()
	for range rounds {
		target := t.TempDir()
		for err := errCut; err != nil; {
			mutate(t, r, source)
			if _, err = copyOnce(t, source, target, int(r.ExpFloat64()*600e3)); err != nil {
				require.ErrorIs(t, err, errCut)
				require.NoDirExists(t, filepath.Join(target, "top"))
			}
		}
		require.Equal(t, describe(t, source), describe(t, filepath.Join(target, "top")))
		left, _ := os.ReadDir(target)
		require.Len(t, left, 1, "nothing hidden remains")
		require.NoError(t, os.RemoveAll(target))
	}
}

// readOnlyMode returns the mode of a read-only file, unless setting a file's date makes it writable, as Wine does.
func readOnlyMode(t *testing.T) fs.FileMode {
	path := filepath.Join(t.TempDir(), "probe")
	require.NoError(t, os.WriteFile(path, nil, 0o400))
	require.NoError(t, os.Chtimes(path, time.Now(), time.Now()))
	info, err := os.Stat(path)
	require.NoError(t, err)
	if info.Mode()&0o200 != 0 {
		t.Log("read-only files are not tested, because this system makes a file writable when its date is set")
		return 0o600
	}
	return 0o400
}

func TestResumeSendsOnlyWhatIsMissing(t *testing.T) {
	mode := readOnlyMode(t)
	const size = 24 << 20 // more than is held back
	source, target, data := t.TempDir(), t.TempDir(), make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for i := range 100 {
		require.NoError(t, os.WriteFile(filepath.Join(source, fmt.Sprint(i)), data[i:][:20_000], mode))
	}
	require.NoError(t, os.WriteFile(filepath.Join(source, "large"), data[100*20_000:], mode))
	total := 0
	for _, limit := range []int{size / 20, size / 2, size / 5, size} {
		arrived, err := copyOnce(t, source, target, limit)
		require.Equal(t, limit == size, err == nil, err)
		total += arrived
	}
	assert.Less(t, total, size*105/100)
	assert.Equal(t, describe(t, source), describe(t, filepath.Join(target, "top")))
}

func TestSecondSenderGetsOneGuessAtAWholeBlock(t *testing.T) {
	source, target := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(source, "a"), []byte("secret"), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(source, "b"), []byte("secret"), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(source, "c"), bytes.Repeat([]byte{1}, 5*chunkSize), 0o600))
	_, err := copyOnce(t, source, target, 4*chunkSize)
	require.ErrorIs(t, err, errCut)

	d, tree := beginIn(t, target, &offer{Items: []item{{Name: []byte("top")}}})
	defer d.close(false)
	assert.False(t, tree.Has("top/a", 0, sha256.Sum256([]byte("s"))))
	assert.False(t, tree.Has("top/a", 0, sha256.Sum256([]byte("secret"))))
	assert.True(t, tree.Has("top/b", 0, sha256.Sum256([]byte("secret"))))
	assert.False(t, tree.Has("top/\u202eb", 0, sha256.Sum256([]byte("secret"))), "another path with the same key")

	assert.False(t, tree.Has("top/c", 0, [sha256.Size]byte{}))
	block := bytes.Repeat([]byte{1}, archive.BlockSize)
	require.NoError(t, tree.Add(&archive.Entry{Path: "top", Type: archive.Folder}))
	require.NoError(t, tree.Add(&archive.Entry{Path: "top/c", Type: archive.File, Size: 2*archive.BlockSize - 1}))
	require.NoError(t, errors.Join(tree.Write(block), tree.Write(block[1:])))
	assert.False(t, tree.Has("top/c", 1, sha256.Sum256(block)), "a guess at the one byte that is not overwritten")
}

func TestOfferThatCannotUseWhatIsKept(t *testing.T) {
	dir := t.TempDir()
	free, known := files.FreeSpace(dir)
	if !known || runtime.GOOS != "linux" {
		t.Skip("needs sparse files")
	}
	a, b := item{Name: []byte("a"), Size: 2 * free, Holes: 2 * free}, item{Name: []byte("b")}
	d, tree := beginIn(t, dir, &offer{Items: []item{a, b}})
	require.NoError(t, tree.Add(&archive.Entry{Path: "a", Type: archive.File, Size: a.Size, Sparse: true}))
	require.NoError(t, errors.Join(tree.Hole(a.Size-1), tree.Write([]byte{1})))
	d.close(true)

	var out strings.Builder
	d = &directory{console: &console.Console{Stderr: &out}, path: dir, target: d.target}
	defer d.close(true)
	a.Holes = 0
	assert.ErrorContains(t, d.prepare(&offer{Items: []item{a}}), "no space on the disk", "with tar, all of it is written again")
	assert.Contains(t, out.String(), "discards what has arrived of b,")
}

func FuzzLacking(f *testing.F) {
	first := append(binary.BigEndian.AppendUint16(make([]byte, sha256.Size+8), 1), 'a')
	f.Add(append(first, make([]byte, sha256.Size+8+2)...))
	f.Fuzz(func(t *testing.T, hashes []byte) {
		blocks := 0
		lacks, err := lacking(hashes, func(path string, number int64, _ [sha256.Size]byte) bool {
			assert.True(t, len(path) <= archive.MaxPath && number*archive.BlockSize >= 0)
			blocks++
			return false
		})
		if err == nil {
			assert.Len(t, lacks, 1+(blocks+7)/8)
		}
	})
}
