//go:build long || medium

package share

import (
	"archive/tar"
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
)

var reference = (&fileref.Ref{Key: [32]byte{0xfb, 0xff, 0xfe}}).Encode()

func TestFormatLink(t *testing.T) {
	for relay, base := range map[string]string{
		"ws://h:1": "http://h:1", "wss://h/brep/?access_token=x": "https://h", "wss://u:p@h/a%20b/": "https://h/a%20b",
		"ws://[::1]:1/file/xbrep": "http://[::1]:1/file/xbrep", "tcp://h:1?dialect=brep": "tcp://h:1", "tls://ws:1/": "tls://ws:1",
	} {
		u, err := url.Parse(relay)
		require.NoError(t, err)
		link := formatLink(u, reference)
		assert.Equal(t, base+"/file/#"+reference, link)
		got, _, err := ParseLink(link)
		require.NoError(t, err)
		assert.Equal(t, base, got)
	}
}

func TestParsePastedLink(t *testing.T) {
	link := "https://h/file/#" + reference
	for _, text := range []string{link, reference} {
		for _, form := range []string{"%s", " %s\r\n", `"%s"`, "“%s”", "'%s'.", "<%s>", "<%s>.", "`%s`", "(%s),", "%s.", "\u200b%s\u00a0"} {
			_, ref, err := ParseLink(fmt.Sprintf(form, text))
			require.NoError(t, err, form)
			assert.Equal(t, reference, ref.String())
		}
	}
	for _, text := range []string{link[:70] + "\n " + link[70:], strings.Replace(link, "#", "?from=chat#", 1), strings.Replace(link, "#", "%23", 1), "[film](" + link + ")"} {
		relay, _, err := ParseLink(text)
		require.NoError(t, err, text)
		assert.Equal(t, "https://h", relay)
	}
	for n := len("https://"); n < len(link); n++ {
		_, _, err := ParseLink(link[:n])
		assert.ErrorContains(t, err, "incomplete", n)
	}
	for _, text := range []string{"", "4821-harbor-cron@wss://h", "hello"} {
		_, _, err := ParseLink(text)
		assert.Equal(t, pasted.ErrNoLink, err, text)
	}
}

func FuzzParseLink(f *testing.F) {
	f.Add("<https://h/a/file/#" + reference + ">.")
	f.Fuzz(func(t *testing.T, text string) {
		if relay, _, err := ParseLink(text); err == nil {
			assert.NotContains(t, relay, "#")
		} else {
			assert.NotContains(t, err.Error(), reference[:20])
		}
	})
}

// sparseArchive returns an archive of 2 KiB with a file of a terabyte.
func sparseArchive(t testing.TB) []byte {
	var b bytes.Buffer
	require.NoError(t, tar.NewWriter(&b).WriteHeader(&tar.Header{Name: "bomb", PAXRecords: map[string]string{ // the writer drops GNU's
		"XYZ.sparse.size": "1099511627776", "XYZ.sparse.numblocks": "1", "XYZ.sparse.map": "0,0",
	}}))
	return bytes.ReplaceAll(b.Bytes(), []byte("XYZ"), []byte("GNU"))
}

func TestListArchiveRefusesSparseFile(t *testing.T) {
	data := sparseArchive(t)
	_, err := listArchive(bytes.NewReader(data), int64(len(data)))
	assert.ErrorContains(t, err, "larger than itself")
}

func TestListArchiveBoundsItems(t *testing.T) {
	testenv.Long(t)
	var header bytes.Buffer
	require.NoError(t, tar.NewWriter(&header).WriteHeader(&tar.Header{Name: "a"}))
	data := bytes.Repeat(header.Bytes(), maxArchiveItems+1)
	_, err := listArchive(bytes.NewReader(data), int64(len(data)))
	assert.ErrorContains(t, err, "too many items")
}

func FuzzListArchive(f *testing.F) {
	f.Add(sparseArchive(f))
	f.Add(bytes.ReplaceAll(sparseArchive(f), []byte("GNU"), []byte("XYZ")))
	f.Fuzz(func(t *testing.T, data []byte) {
		o, err := listArchive(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			require.ErrorIs(t, err, archive.ErrInvalid)
			return
		}
		size, entries := o.totals()
		assert.LessOrEqual(t, max(size, 512*entries), int64(len(data)))
	})
}
