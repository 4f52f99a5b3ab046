//go:build long || medium

package share

import (
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLoopbackRemedy(t *testing.T) {
	assert.Contains(t, loopbackRemedy(net.IPv6loopback), "leave out --listen")
	assert.NotContains(t, loopbackRemedy(net.IPv6unspecified), "--listen")
}
