package input

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func scanAll(t *testing.T, data []byte) (lines []Line, err error) {
	path := filepath.Join(t.TempDir(), "list")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	err = ScanFile(path, 4<<20, func(line Line) error {
		lines = append(lines, line)
		return nil
	})
	return lines, err
}

func TestScanFileAgreesWithDecode(t *testing.T) {
	for _, lineEnd := range []string{"\n", "\r\n", "\r"} {
		// The first block ends before, within and after a line end. In UTF-16, the letters have the bytes of one.
		for padding := sampleBytes - 6; padding < sampleBytes; padding++ {
			text := "\ufeff" + strings.Repeat(" ", padding) + strings.Repeat(lineEnd, 4) + "\u0a05\u0100\u0a05 # note" + lineEnd + "last"
			forms := [][]byte{[]byte(text)}
			for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
				data, err := binary.Append(nil, order, utf16.Encode([]rune(text)))
				require.NoError(t, err)
				forms = append(forms, data)
			}
			for _, data := range forms {
				whole, err := Decode(data)
				require.NoError(t, err)
				lines, err := scanAll(t, data)
				require.NoError(t, err)
				require.Equal(t, slices.Collect(Lines(whole)), lines, "%q after %d spaces", lineEnd, padding)
			}
		}
	}
}

func FuzzScanFile(f *testing.F) {
	for _, seed := range []string{"a\r\nb # note\rc", "\xff\xfea\x00\n\x00b\x00", "\xfe\xff\x00a\x00\r\x00", "\ufeffa\n\x00"} {
		f.Add([]byte(seed))
	}
	for _, mark := range []string{"\ufeff", "\xff\xfe", "\xfe\xff"} { // only the file's first bytes tell its encoding
		f.Add([]byte("\n" + mark + "ab"))
		f.Add([]byte("\ufeff" + mark + "ab"))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		whole, decodeErr := Decode(data)
		lines, err := scanAll(t, data)
		require.Equal(t, decodeErr == nil, err == nil, "Decode: %v; ScanFile: %v", decodeErr, err)
		if err == nil {
			assert.Equal(t, slices.Collect(Lines(whole)), lines)
		}
	})
}

func TestScanFileRefusals(t *testing.T) {
	start := strings.Repeat("#\n", sampleBytes)
	for rest, want := range map[string]string{
		"\x00":                              fmt.Sprintf("line %d: not UTF-8", sampleBytes+1),
		"# caf\xe9\ncaf\xe9":                fmt.Sprintf("line %d: not UTF-8", sampleBytes+2),
		strings.Repeat("x", maxLineBytes+1): fmt.Sprintf("line %d is longer", sampleBytes+1),
		strings.Repeat("\n", 4<<20):         "too large",
	} {
		_, err := scanAll(t, []byte(start+rest))
		assert.ErrorContains(t, err, want)
	}
}

func TestScanEndlessPipe(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a pipe has no path")
	}
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	go func() {
		defer w.Close()
		for err := error(nil); err == nil; {
			_, err = w.WriteString(strings.Repeat("# comment\n", 1000))
		}
	}()
	assert.ErrorIs(t, ScanFile(fmt.Sprint("/dev/fd/", r.Fd()), 1<<20, nil), ErrTooLarge)
}
