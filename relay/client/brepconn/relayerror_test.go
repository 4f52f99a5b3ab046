package brepconn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func TestRelayErrorText(t *testing.T) {
	require.Equal(t, "brep: the relay refuses: denied", (&RelayError{Code: frame.CodeDenied}).Error())
	require.Equal(t, "brep: the relay refuses: denied", (&RelayError{Code: frame.CodeDenied, Reason: "denied"}).Error())
	require.Equal(t, `brep: the relay refuses: denied: "a\nb"`, (&RelayError{Code: frame.CodeDenied, Reason: "a\nb"}).Error())
	for c := frame.CodeMalformed; c <= frame.CodeInternal; c++ {
		final := c == 3 || c == 4 || c == 5 || c == 17 || c == 18
		require.Equal(t, final, (&RelayError{Code: c}).Final(), "%v", c)
	}
}
