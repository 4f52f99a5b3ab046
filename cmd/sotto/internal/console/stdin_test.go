//go:build long || medium

package console

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
)

func TestLinesDropsALineThatAnErrorHasCut(t *testing.T) {
	for end, last := range map[error]Line{io.EOF: {Text: "cut"}, io.ErrClosedPipe: {Err: io.ErrClosedPipe}} {
		c := &Console{Stdin: io.MultiReader(strings.NewReader("whole\ncut"), iotest.ErrReader(end))}
		var got []Line
		for line := range c.Lines(t.Context()) {
			got = append(got, line)
		}
		assert.Equal(t, []Line{{Text: "whole"}, last}, got)
	}
}

func TestSignalCountsBeforeTheContextEnds(t *testing.T) {
	c := &Console{Stdin: strings.NewReader("cut"), signalled: make(chan os.Signal, 1)}
	assert.NoError(t, c.ConfirmEnd(t.Context()))
	c.signalled <- os.Interrupt
	_, err := c.ReadStdin(t.Context())
	assert.EqualError(t, err, "interrupted, and nothing was sent")
}
