package probe

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stun"
)

// checkSTUN asks the STUN port that the relay announces. A relay works without STUN, so nothing fails.
func (d *doctor) checkSTUN(ctx context.Context) (status, text, advice string) {
	const without = "direct paths work only within one network or to public addresses"
	port := d.capabilities.STUNPort
	switch {
	case port == 0:
		return statusOK, "none, so " + without + " (see sotto serve --stun)", ""
	case d.proxy != nil:
		return statusOK, fmt.Sprintf("port %d was not tried, because clients that use a proxy make no direct paths", port), ""
	}
	address := net.JoinHostPort(d.URL.Hostname(), strconv.Itoa(port))
	server, seen, err := querySTUN(ctx, address)
	if err != nil {
		return statusWarn, fmt.Sprintf("%s does not answer, so %s (%v)", address, without, err),
			fmt.Sprintf("let TCP port %d of this host reach the relay's --stun address, through firewalls and without a proxy", port)
	}
	return judgeSTUN(server, seen)
}

// querySTUN returns the IP address of a STUN server, and ours as it sees it.
func querySTUN(ctx context.Context, address string) (server netip.Addr, seen netip.AddrPort, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return server, seen, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if seen, err = stun.Query(conn); err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return netconn.AddrOf(conn.RemoteAddr()), seen, err
}

// judgeSTUN warns if a server has seen an address from which we cannot have reached it.
func judgeSTUN(server netip.Addr, seen netip.AddrPort) (status, text, advice string) {
	text = fmt.Sprintf("it answers, and sees this machine as %v", seen)
	if ip := seen.Addr(); ip.IsLoopback() && !server.IsLoopback() || ip.IsPrivate() && server.IsGlobalUnicast() && !server.IsPrivate() {
		return statusWarn, text + ", which is not a public address",
			"unless the relay is in your own network, a proxy or container network hides its clients' addresses; let connections reach --stun directly"
	}
	return statusOK, text, ""
}
