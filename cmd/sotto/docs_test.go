//go:build long || medium

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

// TestDocsNameFlags checks that the flags in all pages and in what is deployed are
// those of the program.
func TestDocsNameFlags(t *testing.T) {
	t.Parallel()
	known := map[string]bool{
		"--help": true, "--version": true,
		// of Docker, and of COPY in its file
		"--stop-timeout": true, "--from": true, "--chown": true, "--build": true, "--build-arg": true,
		"--http2":  true, // of curl
		"--full":   true, // of .ci/run
		"--schema": true, // of pg_dump
		"--unit":   true, // of journalctl
		// of npm and gh
		"--no-git-tag-version": true, "--access": true, "--notes": true,
		// of the SDK's benchmark
		"--against": true,
		// of the client in Python
		"--address": true, "--to": true, "--text": true, "--wait": true, "--tls": true,
	}
	eachCommand(func(_ []string, _ *cli.Command, flags []cli.Flag) {
		for _, f := range flags {
			known["--"+f.Name] = true
		}
	})
	var files []string
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "deploy/Dockerfile", "deploy/*.*", "deploy/cluster/*"} {
		found, err := filepath.Glob(filepath.Join("../..", pattern))
		require.NoError(t, err)
		require.NotEmpty(t, found, pattern)
		files = append(files, found...)
	}
	flag := regexp.MustCompile(`(?m)(?:^|[\s` + "`" + `("'])(--[a-z][a-z0-9-]*)`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range flag.FindAllStringSubmatch(string(text), -1) {
			assert.True(t, known[m[1]], "%s: %s", file, m[1])
		}
	}
	_, err := serveFlag(t, "config", nil, "--config", "../../deploy/private.conf")
	require.NoError(t, err)
	_, err = serveFlag(t, "config", nil, "--config", "../../deploy/sotto.conf")
	assert.NoError(t, err)
}
