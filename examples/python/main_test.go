//go:build long

package main

import (
	"bytes"
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// needPython returns a Python that has PyNaCl. Without one it skips the test, or
// fails it if SOTTO_REQUIRE_TOOLS is set, as in CI.
func needPython(ctx context.Context, t *testing.T) string {
	t.Helper()
	name, err := python(ctx)
	if err != nil && os.Getenv("SOTTO_REQUIRE_TOOLS") == "" {
		t.Skip("SKIPPED:", err)
	}
	require.NoError(t, err)
	return name
}

func TestExchange(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	needPython(ctx, t)
	var out bytes.Buffer
	require.NoError(t, run(ctx, &out))
	assert.Equal(t, `Go hears: grüße aus Python
Python hears: greetings from Go
Python hears: who are you?
Python has told that it has m1
`, out.String())
}
