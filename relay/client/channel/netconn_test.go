package channel_test

import (
	"net"
	"testing"

	"golang.org/x/net/nettest"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestConn(t *testing.T) {
	testenv.Medium(t)
	r := newRig(t, nil, nil)
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		a, b := r.connect(t)
		return a.NetConn(), b.NetConn(), func() { a.Abort(); b.Abort() }, nil
	})
}
