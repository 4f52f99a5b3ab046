package node

import (
	"time"

	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport/udp"
)

// logDroppedDatagrams logs the limits of the UDP listeners, which drop datagrams before the server sees them.
func (n *Node) logDroppedDatagrams() {
	server := host.OfServer(n.srv)
	for _, l := range n.UDPListeners() {
		var before udp.Stats
		server.Tasks.Repeat(time.Second, func(time.Duration) {
			now := l.Stats()
			server.LogLimit("json", "SourceRate", now.Limited-before.Limited)
			server.LogLimit("json", "DatagramBytes", now.TooLarge-before.TooLarge)
			before = now
		})
	}
}
