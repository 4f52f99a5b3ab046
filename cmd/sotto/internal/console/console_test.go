package console

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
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
