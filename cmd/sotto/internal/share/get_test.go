package share

import (
	"archive/tar"
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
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

// receive unpacks content into a new folder, and returns the modes of all that is then in its parent.
func receive(t *testing.T, content []byte) (map[string]fs.FileMode, error) {
	parent := t.TempDir()
	stage, err := archive.NewStage(filepath.Join(parent, "target"))
	require.NoError(t, err)
	result := unpack(stage, offered, bytes.NewReader(content), new(atomic.Int64))
	if result == nil {
		_, result = stage.Commit()
	}
	require.NoError(t, stage.Close())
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
		left, err := receive(t, content)
		assert.Error(t, err, name)
		assert.Empty(t, left, name)
	}
}

func TestSetuidIsDropped(t *testing.T) {
	modes, err := receive(t, tarOf(t, dir("d"), file("d/x", 10)))
	require.NoError(t, err)
	assert.Equal(t, fs.FileMode(0o700), modes["target/d/x"]&^0o077)
}

func FuzzUnpack(f *testing.F) {
	f.Add(tarOf(f, dir("d"), symlink("d/l", ".."), dir("d/e"), file("d/e/x", 10)))
	f.Add(badArchives(f)["through a link"])
	f.Fuzz(func(t *testing.T, content []byte) {
		left, err := receive(t, content)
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
		with(":0", ":9223372036854775807"), with(":1", ":2"), with("stream", "file") + "," + good, good + "," + with("YQ==", "Yg=="),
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

func TestFileThatIsRewrittenFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte("content"), 0o600))
	p := archive.Packer{Tar: tar.NewWriter(io.Discard), Strict: true}
	p.Prepare = func(*tar.Header) error { return os.Chtimes(path, time.Time{}, time.Unix(1, 0)) }
	assert.ErrorContains(t, p.Add(path, "file"), "changed while it was being read")
}
