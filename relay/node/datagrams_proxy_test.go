package node

import (
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBlockCoversAllPortsOfAProxy(t *testing.T) {
	proxy := netip.MustParsePrefix("127.0.0.1/32")
	n := start(t, Config{Listeners: []Listener{{URL: "udp://127.0.0.1:0"}}, TrustedProxies: []netip.Prefix{proxy}})
	conn, err := net.Dial("udp", strings.TrimPrefix(n.URLs()[0], "udp://"))
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.WriteString(conn, `{"t":"register","addr":"bob"}`)
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1000))
	require.NoError(t, err)

	assert.Equal(t, 1, n.Server().Block(proxy, time.Minute))
}
