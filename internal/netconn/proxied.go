package netconn

import (
	"encoding/binary"
	"net/netip"
)

// ProxiedSource is the key for which the Value method of a session over datagrams returns the result of [SourceOfPort],
// if the peer is a trusted proxy.
type ProxiedSource struct{}

// SourceOfPort returns the source under which limits count the client for which a proxy uses one of its ports. Limits know
// only networks, so this is a /64 in the reserved range 100::/8. It holds the port, and the last 32 bits of the address.
func SourceOfPort(proxy netip.AddrPort) netip.Prefix {
	address := proxy.Addr().As16()
	network := [16]byte{0x01}
	binary.BigEndian.PutUint16(network[2:], proxy.Port())
	copy(network[4:], address[12:])
	return netip.PrefixFrom(netip.AddrFrom16(network), 64)
}
