//go:build long || medium

package console

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestLogEscapesControls(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		log, err := NewLogger(&out, "info", format)
		require.NoError(t, err)
		for _, text := range append(hostile, "\x7f") {
			out.Reset()
			log.Info(text, "name", text, "err", errors.New(text), "list", []string{text})
			line := strings.TrimSuffix(out.String(), "\n")
			assert.Equal(t, Printable(line), line, format)
		}
	}
}

func TestLog(t *testing.T) {
	key := strings.Repeat("ab12", 16)
	for _, format := range []string{"text", "json"} {
		var out bytes.Buffer
		log, err := NewLogger(&out, "info", format)
		require.NoError(t, err)
		log.Debug("unseen")
		log.Info("x", "string", key, "err", errors.New("the key "+key+" is wrong"), RelayKeyAttr, key, "n", 7)
		log.With("key", strings.ToUpper(key)).WithGroup("g").Warn("y", "key", []string{key})
		assert.Equal(t, 1, strings.Count(out.String(), key), "the relay's own: %s", out.String())
		assert.NotContains(t, out.String(), strings.ToUpper(key))
		assert.Equal(t, 4, strings.Count(out.String(), "ab12ab12…"), out.String())
		assert.NotContains(t, out.String(), "unseen")
	}
}
