package console

import (
	"bytes"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestProgress(t *testing.T) {
	var errOut bytes.Buffer
	g := &Progress{Console: &Console{Stderr: &errOut, IsTerminal: true}}
	start := time.Now().Add(-time.Second)
	require.NoError(t, g.Report("a\x1bb", "peer", 1<<20, 4<<20, start))
	require.NoError(t, g.Report("not so soon", "peer", 2<<20, 4<<20, start))
	g.Console.Warnf("no bar before this")
	g.Console.ClearStatus()
	assert.Regexp(t, `^\r\x1b\[K`+`a\\x1bb \[#####               \]  25 % of 4.0 MiB, 10\d\d.\d KiB/s`+`\r\x1b\[Ksotto: no bar before this\n$`, errOut.String())
	for _, name := range []string{"", strings.Repeat("é", 200)} {
		for _, size := range []int64{-1, 0, 1, 1 << 45} {
			b := bar(name, max(size, 0), size, time.Second)
			assert.Less(t, utf8.RuneCountInString(b), 80, b)
		}
	}
	silent := &Progress{Console: &Console{Stderr: &errOut}}
	errOut.Reset()
	require.NoError(t, silent.Report("a", "peer", 1, 2, start))
	assert.Empty(t, errOut.String())
}
