package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

func TestShareToFullDisk(t *testing.T) {
	t.Parallel()
	dir := smallDisk(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.dir = dir
		path, data := large(t, 7<<20)
		for source, reason := range map[string]string{path: "the disk is too full for this offer", "-": "the disk is full"} {
			share := ann.startReading(strings.NewReader(string(data)), "share", source)
			assert.Regexp(t, "no space .*on the disk of "+dir, bob.fails("get", share.sharedCode(), "--yes").errOut)
			assert.Contains(t, share.exits(cli.ExitFailed).errOut, reason)
			assert.Empty(t, bob.files())
		}
	})
}
