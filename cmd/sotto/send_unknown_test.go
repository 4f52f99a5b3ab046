//go:build long || medium

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSendWarnsOfUnknownAddress(t *testing.T) {
	t.Parallel()
	home(t)
	env := environment{"SOTTO_RELAY": runRelay(t).url}
	bob, to := person(t)
	forms := [][]string{{"-m", "hi"}, {"-m", "hi", "--clear"}, {"-m", "hi", "--signed"}, {"--json", fileWith(t, "hi")}}
	for _, args := range forms {
		got := succeeds(t, env, append([]string{"send", to}, args...)...)
		assert.Contains(t, got.errOut, "has never seen "+to, args)
		assert.NotContains(t, got.out, "has never seen", args)
	}
	_, nobody := person(t)
	succeeds(t, env, "send", nobody, "-m", "hi", "--clear", "--identity", bob)
	for _, args := range forms {
		assert.NotContains(t, succeeds(t, env, append([]string{"send", to}, args...)...).errOut, "never seen", args)
	}
}
