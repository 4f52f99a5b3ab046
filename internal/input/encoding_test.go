package input

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestShortFirstLineIsNotHeldBack(t *testing.T) {
	for input, want := range map[string]string{"\n": "\n", "y\n": "y\n", "\xff\xfey\x00\n\x00": "y\n"} {
		synctest.Test(t, func(t *testing.T) {
			r, w := io.Pipe()
			defer w.Close()
			go io.WriteString(w, input)
			got := make([]byte, len(want))
			_, err := io.ReadFull(NewReader(r), got)
			require.NoError(t, err)
			assert.Equal(t, want, string(got))
		})
	}
}

func TestCharacterAtTheEndOfTheSample(t *testing.T) {
	path := filepath.Join(t.TempDir(), "list")
	want := strings.Repeat("€", sampleBytes) + "\n"
	require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
	got, err := ReadFile(path, 1<<20)
	require.NoError(t, err)
	assert.True(t, got == want)
}

// FuzzNewReader checks that the result does not depend on the pieces in which the input arrives.
func FuzzNewReader(f *testing.F) {
	for _, seed := range []string{"a\n", "\ufeff\xe9\uFFFD", "\xff\xfe\n\x00\x3d\xd8\x00\xde", "\xfe\xff\xd8\x00\x00\na"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		whole, err := io.ReadAll(NewReader(strings.NewReader(input)))
		require.NoError(t, err)
		pieces, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(input))))
		require.NoError(t, err)
		require.Equal(t, whole, pieces)
	})
}
