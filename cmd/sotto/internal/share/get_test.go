//go:build long || medium

package share

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/internal/files"
)

// offered is a folder named d, with up to 10 bytes in 4 entries.
var offered = &offer{Items: []item{{Name: []byte("d"), Kind: kindFolder, Size: 10, Entries: 4}}}

func dir(name string) tar.Header {
	return tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o500}
}

func file(name string, size int64) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o6755}
}

func symlink(name, target string) tar.Header {
	return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}
}

func tarOf(t testing.TB, headers ...tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		require.NoError(t, w.WriteHeader(&h))
		_, err := w.Write(make([]byte, h.Size))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return b.Bytes()
}

// receive unpacks the content of a link or of a transfer into a new folder, and returns the modes of everything that
// the folder's parent then contains.
func receive(t *testing.T, isLink bool, content []byte) (map[string]fs.FileMode, error) {
	parent := t.TempDir()
	d, tree := beginIn(t, filepath.Join(parent, "target"), offered)
	var skipped bool
	var result error
	if isLink {
		result = archive.ReadTar(bytes.NewReader(content), &guard{sink: tree, done: new(atomic.Int64), coming: offered.Items})
	} else {
		_, skipped, result = unpack(offered, bytes.NewReader(content), tree, new(atomic.Int64))
	}
	if result == nil && skipped {
		result = errors.New("skipped")
	}
	if result == nil {
		_, result = d.commit(func() error { return nil })
	}
	d.close(false) // or it would keep its hidden folder for another attempt
	d.target.Close()
	modes := make(map[string]fs.FileMode)
	require.NoError(t, filepath.Walk(parent, func(path string, info fs.FileInfo, err error) error {
		if err == nil && path != parent {
			if modes[filepath.ToSlash(path[len(parent)+1:])] = info.Mode(); info.IsDir() {
				err = os.Chmod(path, 0o700)
			}
		}
		return err
	}))
	return modes, result
}

// beginIn accepts an offer in the folder.
func beginIn(t *testing.T, dir string, o *offer) (*directory, *archive.Tree) {
	target, err := archive.OpenTarget(dir)
	require.NoError(t, err)
	t.Cleanup(target.Close)
	d := &directory{console: &console.Console{Stderr: io.Discard}, path: dir, target: target}
	require.NoError(t, d.prepare(o))
	sink, err := d.begin(nil, func(notice) error { return nil })
	require.NoError(t, err)
	return d, sink.(*archive.Tree)
}

// recordsOf converts as much of an archive as can be read.
func recordsOf(tar []byte) []byte {
	var b bytes.Buffer
	w := &recordWriter{out: directOutput{newContentWriter(func(m ...byte) error { b.Write(m[1:]); return nil }, nil)}}
	if in := bytes.NewReader(tar); archive.ReadTar(in, w) == nil {
		_ = w.Close()
		_, _ = b.ReadFrom(in)
	}
	return b.Bytes()
}

func badArchives(t testing.TB) map[string][]byte {
	d := dir("d")
	return map[string][]byte{
		"parent":            tarOf(t, d, file("d/../../../x", 1)),
		"dot-dot":           tarOf(t, d, dir("d/..")),
		"absolute":          tarOf(t, d, file("/d/x", 1)),
		"through a link":    tarOf(t, d, symlink("d/l", "../../.."), file("d/l/x", 1)),
		"onto a link":       tarOf(t, d, symlink("d/l", "../../../x"), file("d/l", 1)),
		"folder on a link":  tarOf(t, d, symlink("d/l", "."), dir("d/l")),
		"link for a folder": tarOf(t, symlink("d", "..")),
		"hard link":         tarOf(t, d, file("d/x", 1), tar.Header{Typeflag: tar.TypeLink, Name: "d/y", Linkname: "d/x"}),
		"named pipe":        tarOf(t, d, tar.Header{Typeflag: tar.TypeFifo, Name: "d/p"}),
		"same name":         tarOf(t, d, dir("d/e"), file("d/x", 1), file("d/x", 1)),
		"out of order":      tarOf(t, d, file("d/y", 1), file("d/x", 1)),
		"not offered":       tarOf(t, d, file(".profile", 1)),
		"too large":         tarOf(t, d, file("d/x", 6), file("d/y", 5)),
		"too many":          tarOf(t, d, dir("d/1"), dir("d/2"), dir("d/3"), dir("d/4")),
		"missing":           tarOf(t),
		"cut short":         tarOf(t, d, file("d/x", 10))[:1025],
		"trailing data":     append(tarOf(t, d), 1),
	}
}

func TestBadArchivesLeaveNothing(t *testing.T) {
	for name, content := range badArchives(t) {
		for isLink, content := range map[bool][]byte{true: content, false: recordsOf(content)} {
			if isLink && (name == "missing" || name == "trailing data") { // a link's offer is made from its archive
				continue
			}
			left, err := receive(t, isLink, content)
			assert.Error(t, err, name)
			assert.Empty(t, left, name)
		}
	}
}

func TestBadRecordsAreRefused(t *testing.T) {
	const size = 2 * archive.BlockSize
	o := &offer{Items: []item{{Name: []byte("f"), Kind: kindFile, Size: size, Holes: size - archive.PageSize, Entries: 1}}}
	block := func(pages int) []byte {
		b := append([]byte{recordBlock}, make([]byte, archive.BlockSize)...)
		for i := range pages {
			b[1+i*archive.PageSize] = 1
		}
		return b
	}
	hole := func(size uint64) []byte { return binary.BigEndian.AppendUint64([]byte{recordHole}, size) }
	try := func(sparse bool, records ...[]byte) error {
		var b bytes.Buffer
		w := &recordWriter{out: directOutput{newContentWriter(func(m ...byte) error { b.Write(m[1:]); return nil }, nil)}}
		require.NoError(t, w.Add(&archive.Entry{Path: "f", Type: archive.File, Size: size, Sparse: sparse}))
		require.NoError(t, errors.Join(w.out.record(slices.Concat(records...)), w.EndFile(true), w.Close()))
		d, tree := beginIn(t, t.TempDir(), o)
		defer d.close(false)
		_, _, err := unpack(o, &b, tree, new(atomic.Int64))
		return err
	}
	assert.NoError(t, try(true, block(1), hole(archive.BlockSize)))
	for name, err := range map[string]error{
		"more data than offered":  try(true, block(1), block(1)),
		"zeros that take room":    try(false, block(0), block(0)),
		"hole in a plain file":    try(false, hole(size)),
		"hole beyond the end":     try(true, hole(size+1)),
		"hole within a block":     try(true, hole(1), hole(size-1)),
		"empty hole":              try(true, hole(0), hole(size)),
		"too short":               try(true, block(1)),
		"kept without being seen": try(true, []byte{recordKeep}, hole(archive.BlockSize)),
	} {
		assert.ErrorIs(t, err, archive.ErrInvalid, name)
	}
}

func TestSetuidIsDropped(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	modes, err := receive(t, true, tarOf(t, dir("d"), file("d/x", 10)))
	require.NoError(t, err)
	assert.Equal(t, fs.FileMode(0o700), modes["target/d/x"]&^0o077)
}

func FuzzUnpack(f *testing.F) {
	for _, content := range [][]byte{tarOf(f, dir("d"), dir("d/e"), file("d/e/x", 10), symlink("d/l", "..")), badArchives(f)["through a link"]} {
		f.Add(true, content)
		f.Add(false, recordsOf(content))
	}
	f.Fuzz(func(t *testing.T, isLink bool, content []byte) {
		left, err := receive(t, isLink, content)
		assert.Equal(t, err != nil, len(left) == 0)
		assert.LessOrEqual(t, len(left), 1+4)
		for path := range left {
			assert.Regexp(t, `^target($|/d$|/d/)`, path)
		}
	})
}

func TestParseOffer(t *testing.T) {
	_, err := parseOffer([]byte(`{"version":2,"items":"of another form"}`))
	assert.ErrorContains(t, err, "upgrade")
	const good = `{"name":"YQ==","kind":"stream","size":0,"entries":1}`
	parse := func(items string) error {
		_, err := parseOffer([]byte(`{"version":1,"later":true,"items":[` + items + `]}`))
		return err
	}
	assert.NoError(t, parse(good))
	with := func(old, new string) string { return strings.Replace(good, old, new, 1) }
	for _, items := range []string{
		"", with("YQ==", ""), with("YQ==", "Li4="), with("YQ==", "YS9i"), with("stream", "device"), with(":0", ":-1"),
		with(":0", ":9223372036854775807"), with(":1", ":2"), with(":0", `:0,"holes":1`), with(`"stream","size":0,"entries":1`, `"folder","size":0,"entries":1152921504606846976`),
		with("stream", "file") + "," + good, good + "," + with("YQ==", "Yg=="),
	} {
		assert.Error(t, parse(items), items)
	}
}

func FuzzParseOffer(f *testing.F) {
	f.Add([]byte(`{"version":1,"text":"aGk=","items":[{"name":"YQ==","kind":"folder","size":3,"entries":2}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if o, err := parseOffer(data); err == nil {
			size, entries := o.totals()
			assert.True(t, size >= 0 && entries >= int64(len(o.Items)))
		}
	})
}

func TestSizeAllowsForEachEntry(t *testing.T) {
	links := item{Name: []byte("links"), Kind: kindFolder, Entries: 4096}
	assert.Equal(t, "links/ (16.0 MiB, entries: 4095)", links.String())

	target, err := archive.OpenTarget(t.TempDir())
	require.NoError(t, err)
	defer target.Close()
	links.Entries = 1 << 45
	d := &directory{path: t.TempDir(), target: target}
	defer d.close(true)
	if _, known := files.FreeSpace(d.path); known {
		assert.ErrorContains(t, d.prepare(&offer{Items: []item{links}}), "no space on the disk")
	}
}

func TestOfferListsNamesThatBecomeHidden(t *testing.T) {
	o := &offer{Items: slices.Repeat(offered.Items, maxListed)}
	o.Items = append(o.Items, item{Name: []byte(strings.Repeat("\u202c", 100) + ".profile"), Kind: kindFile, Entries: 1})
	d, tree := beginIn(t, t.TempDir(), o)
	defer d.close(false)
	require.NoError(t, tree.Add(&archive.Entry{Path: string(o.Items[maxListed].Name), Type: archive.File}))
	require.NoError(t, tree.EndFile(true))
	saved, err := d.commit(func() error { return nil })
	require.NoError(t, err)
	require.Equal(t, ".profile", filepath.Base(saved[0].Path))

	var out strings.Builder
	options := &meet.Options{Account: &account.Account{Console: &console.Console{Stderr: &out}}}
	require.NoError(t, (&receiver{GetOptions: &GetOptions{Options: options}, destination: d}).showOffer(o))
	assert.Contains(t, out.String(), ".profile")
}

func TestNoticesCannotFillALog(t *testing.T) {
	var out strings.Builder
	b := &noticeBoard{Options: &meet.Options{Account: &account.Account{Console: &console.Console{Stderr: &out}}}}
	body := []byte(`{"path":"YQ==","reason":"none"}`)
	assert.ErrorIs(t, b.receive(body), errProtocol, "before the offer is accepted")
	b.open(offered)
	for range 5000 {
		require.NoError(t, b.receive(body))
	}
	assert.Equal(t, 4+1000+1, strings.Count(out.String(), "\n"))
	assert.ErrorContains(t, b.result(), "5000 entries")
}

func FuzzNotice(f *testing.F) {
	f.Add([]byte(`{"path":"G1sySg==","reason":"\u001b[2J\n"}`))
	f.Add([]byte(`{"path":"YQ==","savedAs":"Gw=="}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		var out strings.Builder
		b := &noticeBoard{Options: &meet.Options{Account: &account.Account{Console: &console.Console{Stderr: &out}}}}
		b.open(offered)
		if b.receive(body) == nil {
			assert.Regexp(t, "^[^\x1b\n\r]*\n$", out.String())
		}
	})
}
