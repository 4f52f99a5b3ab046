package brepclient

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

func TestTimeoutsAreNotFinal(t *testing.T) {
	_, isRefusal := errors.AsType[*brepconn.RelayError](lastWords(nil, &transport.CloseError{Code: transport.CloseTryLater, Reason: "idle timeout"}))
	assert.False(t, isRefusal)
	late := frame.Error{Code: frame.CodeNotAuthenticated, Sentence: "not ready in time"}
	assert.False(t, sessionError(&frame.Brep{Type: frame.TypeError, Flags: late.Flags(), Payload: late.Append(nil)}).Final())
}
