//go:build long || medium

package probe

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
)

// TestDoctorAndOldRelays checks that what a relay does not know is no failure.
func TestDoctorAndOldRelays(t *testing.T) {
	status, text, advice := unanswered("keep a card", "it is worse", &client.RefusedError{Code: frame.CodeUnknownVerb})
	assert.Equal(t, statusWarn, status)
	assert.Equal(t, "it does not know how to keep a card", text)
	assert.Contains(t, advice, "without that it is worse")
}
