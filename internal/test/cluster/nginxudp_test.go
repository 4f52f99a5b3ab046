//go:build long && linux

package cluster

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

const udpProxyConfig = `
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
events {}
stream {
	server { listen %[1]s udp; proxy_pass %[2]s; }
}
http {
	access_log off;
	server { listen %[1]s; location / { proxy_pass http://%[3]s; } }
}
`

// Together, the clients exceed both json-connections and json-datagram-rate.
func TestUDPClientsBehindNginx(t *testing.T) {
	t.Parallel()
	front, back := testenv.FreeAddress(t), testenv.FreeAddress(t)
	relay := servetest.Serve(t, "--trusted-proxy", "127.0.0.1", "--listen", "udp://"+back,
		"--limit", "json-datagram-rate=5")
	servetest.StartNginx(t, fmt.Sprintf(udpProxyConfig, front, back, relay.Addr), "http://"+front)

	for i := range 30 {
		conn, err := net.Dial("udp", front)
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
		_, err = fmt.Fprintf(conn, `{"t":"register","addr":"client-%d"}`, i)
		require.NoError(t, err)
		answer := make([]byte, 1000)
		n, err := conn.Read(answer)
		require.NoError(t, err, "client %d", i)
		require.Contains(t, string(answer[:n]), `"registered"`, "client %d", i)
	}
}
