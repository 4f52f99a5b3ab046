//go:build long || medium

package output

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"image"
	"image/png"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func wide(text string, isBigEndian bool) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		if isBigEndian {
			unit = unit>>8 | unit<<8
		}
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

var texts = []struct{ name, input, want string }{
	{"plain", "a\tb\n\n  größe 😀\r\nend", "a\tb\n\n  größe 😀\r\nend"},
	{"one byte", "x", "x"},
	{"byte order marks", "\uFEFFone\n\uFEFFtwo\n", "one\ntwo\n"},
	{"replacement character", "caf\uFFFD\n", "caf\uFFFD\n"},
	{"UTF-16", wide("\uFEFFgröße 😀\r\n上\r\n", false), "größe 😀\r\n上\r\n"},
	{"UTF-16, big-endian", wide("\uFEFFgröße\n", true), "größe\n"},
	{"UTF-16, cut", wide("\uFEFFfail", false)[:9], "fai\uFFFD"},
	{"colours", "\x1b[1;31mFAIL\x1b[0m \x1b[38:5:9mx\x1b(B\x1b[m\n", "FAIL x\n"},
	{"cut colour", "FAIL\x1b[3", "FAIL"},
	{"hyperlink and title", "\x1b]0;title\a\x1b]8;;http://a\x1b\\name\x1b]8;;\x1b\\\n", "name\n"},
	{"title without an end", "\x1b]disk failed\n", "disk failed\n"},
	{"progress", "10%\r50%\r\x1b[Kdone\r\nnext\r   \r\r\n", "done\r\nnext\r\n"},
	{"progress without an end", "\r 10%\r100%", "100%"},
	{"progress by columns", "\x1b[2K\x1b[1Gone\x1b[2K\x1b[Gtwo\n", "two\n"},
	{"backspaces", "\bwait |\b/\bok N\bNO\bO\a\n", "wait ok NO\n"},
	{"carriage returns as breaks", "disk 1 failed\rdisk 2 failed\r", "disk 1 failed\ndisk 2 failed\n"},
	{"other controls", "8=FIX\x019=1\x01\n", "8=FIX 9=1 \n"},
	{"hole in a log", strings.Repeat("\x00", 5000) + "started\n", "started\n"},
	{"like a signature", "BM server down\nGIF89a is broken\n", "BM server down\nGIF89a is broken\n"},
}

// newReader returns a Reader that fails the test if it refuses a line.
func newReader(t *testing.T, r io.Reader) *Reader {
	return NewReader(r, func(line int) { t.Errorf("line %d was refused", line) })
}

func TestText(t *testing.T) {
	for _, c := range texts {
		got, err := io.ReadAll(newReader(t, strings.NewReader(c.input)))
		assert.NoError(t, err, c.name)
		assert.Equal(t, c.want, string(got), c.name)
	}
}

var otherEncodings = []struct {
	name, input, want string
	refused           []int
}{
	{"Latin-1", "caf\xe9\nok\n\xbfqu\xe9?", "ok\n", []int{1, 3}},
	{"Latin-1 within UTF-8", "✗ caf\xe9.txt", "", []int{1}},
	{"Latin-1 after a mark", "\uFEFFok\r\ncaf\xe9\r\n", "ok\r\n", []int{2}},
	{"carriage returns as breaks", "one\rcaf\xe9\rthree\r", "one\nthree\n", []int{2}},
	{"cut by head", "ok\n日本\xe8", "ok\n", []int{2}},
	{"cut by tail", "\x97\xa5本\nok", "ok", []int{1}},
	{"UTF-16 without a mark", wide("größe\r\nok\r\n", false), "", []int{1, 2}},
	{"UTF-16 without a mark, big-endian", wide("a\nb\n", true), "", []int{1, 2}},
	{"NUL bytes as separators", "./a.txt\x00./b.txt\x00", "", []int{1}},
	{"UTF-16 after UTF-8", "step one\n" + wide("\uFEFFtwo\r\nthree", false), "step one\n", []int{2, 3}},
	{"UTF-32", "\xff\xfe\x00\x00" + wide(wide("not UTF-16", false), false), "", []int{1}},
}

func TestOtherEncodingsAreRefused(t *testing.T) {
	for _, c := range otherEncodings {
		var refused []int
		got, err := io.ReadAll(NewReader(strings.NewReader(c.input), func(line int) { refused = append(refused, line) }))
		assert.NoError(t, err, c.name)
		assert.Equal(t, c.want, string(got), c.name)
		assert.Equal(t, c.refused, refused, c.name)
	}
}

func TestUTF16ThatArrivesInPieces(t *testing.T) {
	got, err := io.ReadAll(newReader(t, iotest.OneByteReader(strings.NewReader(wide("\uFEFFa😀\n", false)))))
	require.NoError(t, err)
	assert.Equal(t, "a😀\n", string(got))
}

func noise(seed byte, size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return string(b)
}

func TestBinaryIsRefused(t *testing.T) {
	var compressed, archive, picture bytes.Buffer
	zip := gzip.NewWriter(&compressed)
	fmt.Fprintln(zip, "hello")
	packer := tar.NewWriter(&archive)
	require.NoError(t, errors.Join(zip.Close(), packer.WriteHeader(&tar.Header{Name: "a"}), packer.Close(),
		png.Encode(&picture, image.NewGray(image.Rect(0, 0, 9, 9)))))
	for name, input := range map[string]string{
		"gzip": compressed.String(), "tar": archive.String(), "png": picture.String(), "pdf": "%PDF-1.4\n1 0 obj\n", "noise": noise(1, 4000),
	} {
		_, err := newReader(t, strings.NewReader(input)).Next()
		assert.ErrorIs(t, err, ErrBinary, name)
	}
}

func TestBinaryWithinTextIsLeftOut(t *testing.T) {
	r := NewReader(strings.NewReader("core dump:\n"+noise(2, 100_000)+"\n\x1b[31mthe end\n"), func(int) {})
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	assert.True(t, strings.HasPrefix(string(text), "core dump:\n"))
	assert.True(t, strings.HasSuffix(string(text), "\nthe end\n"))
	assert.Greater(t, r.Omitted(), 300)
	assert.Less(t, len(text), 1000)
}

func TestLongLineComesInParts(t *testing.T) {
	line := strings.Repeat("€", MaxLine/2)
	r := newReader(t, strings.NewReader(line+"\n"))
	first, err := r.Next()
	require.NoError(t, err)
	second, err := r.Next()
	require.NoError(t, err)
	assert.Equal(t, []string{"", "\n"}, []string{first.Break, second.Break})
	assert.True(t, first.Text+second.Text == line)
}

func TestEndlessProgressIsOneLine(t *testing.T) {
	got, err := Text(strings.Repeat(strings.Repeat("#", 90)+" 50%\r", MaxLine/90) + "done\n")
	require.NoError(t, err)
	assert.Equal(t, "done\n", got)
}

func TestLongTextWithCarriageReturnsAsBreaks(t *testing.T) {
	input := strings.Repeat(strings.Repeat("x", 49)+"\r", MaxLine/40)
	got, err := Text(input)
	require.NoError(t, err)
	assert.True(t, got == strings.ReplaceAll(input, "\r", "\n"))
}

func TestLineThatAnErrorHasCutIsDropped(t *testing.T) {
	got, err := io.ReadAll(newReader(t, io.MultiReader(strings.NewReader("whole\nhal"), iotest.ErrReader(io.ErrClosedPipe))))
	assert.ErrorIs(t, err, io.ErrClosedPipe)
	assert.Equal(t, "whole\n", string(got))
}

func FuzzReader(f *testing.F) {
	for _, c := range texts {
		f.Add(c.input)
	}
	for _, c := range otherEncodings {
		f.Add(c.input)
	}
	f.Fuzz(func(t *testing.T, input string) {
		r := NewReader(strings.NewReader(input), func(int) {})
		for {
			l, err := r.Next()
			if err == io.EOF || err == ErrBinary {
				return
			}
			require.NoError(t, err)
			require.True(t, utf8.ValidString(l.Text), "%q", l.Text)
			require.False(t, strings.ContainsFunc(l.Text, func(r rune) bool { return unicode.IsControl(r) && r != '\t' }), "%q", l.Text)
		}
	})
}
