package stun

import (
	"net"
	"net/netip"
)

// Query returns ErrAndroid.
func Query(net.Conn) (netip.AddrPort, error) { return netip.AddrPort{}, ErrAndroid }

// Answer returns ErrAndroid.
func Answer([]byte, netip.AddrPort) ([]byte, error) { return nil, ErrAndroid }
