package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLogEscapesControls(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		log, err := newLogger(&out, "info", format)
		require.NoError(t, err)
		for _, text := range append(hostile, "\x7f") {
			out.Reset()
			log.Info(text, "name", text, "err", errors.New(text), "list", []string{text})
			line := strings.TrimSuffix(out.String(), "\n")
			assert.Equal(t, printable(line), line, format)
		}
	}
}
