package netconn

import (
	"encoding/binary"
	"net/netip"
)

// ProxiedSource is a key for the Value method of a connection over datagrams. If the peer is a trusted proxy, the
// value is the result of [SourceOfPort].
type ProxiedSource struct{}

// SourceOfPort returns the source under which limits count a client behind a proxy. The client is identified by the
// port that the proxy uses for it. Limits work only with networks, so the source is a /64 in the reserved range
// 100::/8. It holds the port, and the last 32 bits of the proxy's address.
func SourceOfPort(proxy netip.AddrPort) netip.Prefix {
	address := proxy.Addr().As16()
	network := [16]byte{0x01}
	binary.BigEndian.PutUint16(network[2:], proxy.Port())
	copy(network[4:], address[12:])
	return netip.PrefixFrom(netip.AddrFrom16(network), 64)
}
