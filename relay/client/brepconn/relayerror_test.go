package brepconn

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
)

func TestTimeoutsOfOlderRelaysAreNotFinal(t *testing.T) {
	for reason, final := range map[string]bool{
		"idle timeout": false, "message takes too long": false, "too many control frames": false, "rate-limited": false, "members only": true,
	} {
		e, ok := errors.AsType[*RelayError](lastWords(nil, &transport.CloseError{Code: transport.ClosePolicy, Reason: reason}))
		assert.Equal(t, final, ok && e.Final(), reason)
	}
	late := frame.Error{Code: frame.CodeNotAuthenticated, Sentence: "not ready in time"}
	assert.False(t, sessionError(&frame.Brep{Type: frame.TypeError, Flags: late.Flags(), Payload: late.Append(nil)}).Final())
}
