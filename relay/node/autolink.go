package node

import (
	"net"

	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/transport/ws"
)

// completeAutoLink sets the fields that are zero. The port is that of the first ws listener.
func completeAutoLink(a mesh.AutoLink, listeners []*listener) *mesh.AutoLink {
	if a.Dial == nil {
		a.Dial = ws.DialDirect
	}
	for _, l := range listeners {
		if address, ok := l.addr().(*net.TCPAddr); ok && l.scheme == "ws" && a.Port == 0 {
			a.Port = uint16(address.Port)
		}
	}
	return &a
}
