package connection

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSlowAnswerIsNoSkew(t *testing.T) {
	var s Skew
	now := time.Now()
	s.measure(now, now.Add(time.Second), now.Add(time.Hour))
	require.Zero(t, s.ahead())
}
