//go:build !android

package stun

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/pion/stun/v4"
)

const (
	headerSize     = 20
	maxMessageSize = 548 // what RFC 8489 lets a sender assume over UDP, so every Binding message fits
)

var errNotSTUN = errors.New("the data is not a STUN message")

// Query sends one Binding request over conn, and returns the address from which the server saw it
// come. An IPv4 address is never in IPv6 form. The caller sets the deadlines and closes conn.
func Query(conn net.Conn) (netip.AddrPort, error) {
	request, err := stun.Build(stun.TransactionID, stun.BindingRequest)
	if err == nil {
		_, err = conn.Write(request.Raw)
	}
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("cannot send the STUN request: %w", err)
	}
	response, err := read(conn)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("no STUN response: %w", err)
	}
	var mapped stun.XORMappedAddress
	value, _ := response.Get(stun.AttrXORMappedAddress)
	switch {
	case response.TransactionID != request.TransactionID:
		return netip.AddrPort{}, errors.New("the STUN response belongs to another request")
	case response.Type != stun.BindingSuccess:
		return netip.AddrPort{}, errors.New("the STUN server has refused the request")
	case mapped.GetFrom(response) != nil || len(value) != 4+len(mapped.IP): // GetFrom pads a short address
		return netip.AddrPort{}, errors.New("the STUN response has no valid address")
	}
	ip, _ := netip.AddrFromSlice(mapped.IP)
	return netip.AddrPortFrom(ip.Unmap(), uint16(mapped.Port)), nil
}

// read reads exactly one message.
func read(r io.Reader) (*stun.Message, error) {
	raw := make([]byte, maxMessageSize)
	if _, err := io.ReadFull(r, raw[:headerSize]); err != nil {
		return nil, err
	}
	size := headerSize + int(binary.BigEndian.Uint16(raw[2:]))
	switch {
	case !stun.IsMessage(raw):
		return nil, errNotSTUN
	case size > maxMessageSize:
		return nil, fmt.Errorf("the message has more than %d bytes", maxMessageSize)
	}
	if _, err := io.ReadFull(r, raw[headerSize:size]); err != nil {
		return nil, err
	}
	m := &stun.Message{Raw: raw[:size]}
	if m.Decode() != nil {
		return nil, errNotSTUN
	}
	return m, nil
}
