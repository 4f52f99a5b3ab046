package unsupported

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestWithReason(t *testing.T) {
	sentinel := New("the relay has no kettle")
	assert.Same(t, sentinel, WithReason(sentinel, ""))
	assert.Regexp(t, "^the relay has no kettle; .*turned off.*newer version", sentinel.Error())

	err := WithReason(sentinel, "it is\n\x1b[2J\u202e\xff off")
	assert.EqualError(t, err, `the relay has no kettle; it says "it is\n\x1b[2J\u202e\xff off"`)
	assert.ErrorIs(t, err, sentinel)
	assert.ErrorIs(t, err, errors.ErrUnsupported)
	assert.NotErrorIs(t, err, New("the relay has no cups"))

	long := fmt.Errorf("wrapped: %w", WithReason(sentinel, strings.Repeat("x", 1<<20)))
	assert.Equal(t, `it says "`+strings.Repeat("x", maxReason)+`..."`, Cause(long))
}
