package channel_test

import (
	"net"
	"testing"

	"golang.org/x/net/nettest"
)

func TestConn(t *testing.T) {
	r := newRig(t, nil, nil)
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		a, b := r.connect(t)
		return a.NetConn(), b.NetConn(), func() { a.Abort(); b.Abort() }, nil
	})
}
