//go:build long || medium

package probe

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/frame"
)

func TestDoctorWithoutSTUNAnswer(t *testing.T) {
	silent, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer silent.Close()
	port, host := silent.Addr().(*net.TCPAddr).Port, &url.URL{Host: silent.Addr().String()}
	check := func(port int, proxy *url.URL) (status, text, advice string) {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		options := &DoctorOptions{Remote: &account.Remote{URL: host}}
		return (&doctor{DoctorOptions: options, proxy: proxy, capabilities: &frame.Capabilities{STUNPort: port}}).checkSTUN(ctx)
	}

	status, text, _ := check(0, nil)
	assert.Equal(t, statusOK, status)
	assert.Contains(t, text, "none, so direct paths work only within one network or to public addresses")

	status, text, _ = check(port, host)
	assert.Equal(t, statusOK, status)
	assert.Contains(t, text, "was not tried")
	require.NoError(t, silent.SetDeadline(time.Now().Add(10*time.Millisecond)))
	_, err = silent.Accept()
	assert.Error(t, err, "nothing connects when there is a proxy")

	status, text, advice := check(port, nil)
	assert.Equal(t, statusWarn, status)
	assert.Contains(t, text, host.Host+" does not answer")
	assert.Contains(t, advice, "let TCP port "+host.Port())
}

func TestDoctorNoticesSTUNBehindProxy(t *testing.T) {
	for _, c := range []struct{ server, seen, status string }{
		{"198.51.100.1", "203.0.113.1:1", statusOK},
		{"198.51.100.1", "172.17.0.1:1", statusWarn},
		{"2001:db8::1", "127.0.0.1:1", statusWarn},
		{"10.0.0.1", "127.0.0.1:1", statusWarn},
		{"10.0.0.1", "10.0.0.2:1", statusOK},
		{"127.0.0.1", "127.0.0.1:1", statusOK},
		{"127.0.0.1", "172.17.0.1:1", statusOK}, // a container on this machine
	} {
		status, text, _ := judgeSTUN(netip.MustParseAddr(c.server), netip.MustParseAddrPort(c.seen))
		assert.Equal(t, c.status, status, "%+v", c)
		assert.Contains(t, text, c.seen)
	}
}
