//go:build long || medium

package console

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWarningReturnsTheCursorInARawTerminal(t *testing.T) {
	for isTerminal, want := range map[bool]string{true: "sotto: lost\r\n", false: "sotto: lost\n"} {
		var errOut strings.Builder
		(&Console{Stderr: &errOut, IsTerminal: isTerminal, MayBeRaw: true}).Warnf("lost")
		assert.Equal(t, want, errOut.String())
	}
}

func TestWarningRepeatsAnOpenQuestion(t *testing.T) {
	var errOut strings.Builder
	c := &Console{Stderr: &errOut}
	answered := c.Ask("Save? ")
	c.Warnf("lost")
	answered()
	c.Warnf("found")
	assert.Equal(t, "Save? \nsotto: lost\nSave? sotto: found\n", errOut.String())
}

func TestIsBrokenPipe(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	require.NoError(t, r.Close())
	_, err = w.WriteString("x")
	assert.True(t, IsBrokenPipe(err), "%v", err)
	assert.False(t, IsBrokenPipe(os.ErrClosed))
}
