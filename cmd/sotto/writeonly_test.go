//go:build long || medium

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

func TestPostWithAWriteOnlyJWT(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--jwt-secret", fileWith(t, jwtSecret))
	full, writeOnly := hs256(`{"exp":4102444800}`), hs256(`{"exp":4102444800,"sotto":{"logs":["write"]}}`)
	ann := newMember(t, r.url)
	ann.env["SOTTO_TOKEN"] = full
	ann.runs("group create team")
	for _, poster := range []*member{ann, ann.job()} {
		poster.env["SOTTO_TOKEN"] = writeOnly
		assert.Empty(t, poster.runs("post team --quiet -m alarm").errOut)
		piped := sottoIn(t, "alarm\n", poster.env, "post", "team", "--quiet")
		assert.Zero(t, piped.code)
		assert.Empty(t, piped.errOut)
		got := poster.exits(cli.ExitFailed, "read team --last 10")
		assert.Empty(t, got.out)
		assert.Contains(t, got.errOut, "token does not allow")
	}
	ann.env["SOTTO_TOKEN"] = full
	assert.Equal(t, 4, strings.Count(ann.runs("read team --last 10").out, "alarm"))
}
