package stun

import (
	"errors"
	"net"
	"net/netip"
)

var errAndroid = errors.New("STUN is not available on Android")

// Query always fails.
func Query(net.Conn) (netip.AddrPort, error) { return netip.AddrPort{}, errAndroid }
