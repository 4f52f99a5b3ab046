//go:build !android

package stun

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/pion/stun/v4"
)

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
	raw := make([]byte, MaxMessageSize)
	if _, err := io.ReadFull(r, raw[:headerSize]); err != nil {
		return nil, err
	}
	size, err := Size(raw)
	if err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(r, raw[headerSize:size]); err != nil {
		return nil, err
	}
	return decode(raw[:size])
}

func decode(raw []byte) (*stun.Message, error) {
	m := &stun.Message{Raw: raw}
	if m.Decode() != nil || m.Contains(stun.AttrFingerprint) && stun.Fingerprint.Check(m) != nil {
		return nil, errNotSTUN
	}
	return m, nil
}

// Answer returns the response to one whole message from the given address, or nil if none is due.
// After an error, the caller should close the connection.
func Answer(message []byte, from netip.AddrPort) ([]byte, error) {
	request, err := decode(message)
	switch {
	case err != nil:
		return nil, err
	case request.Type == stun.NewType(stun.MethodBinding, stun.ClassIndication): // a keepalive
		return nil, nil
	case request.Type != stun.BindingRequest:
		return nil, errors.New("the STUN message is not a Binding request")
	}
	var unknown stun.UnknownAttributes
	for _, a := range request.Attributes {
		if a.Type.Required() {
			unknown = append(unknown, a.Type)
		}
	}
	parts := []stun.Setter{request, stun.BindingSuccess, &stun.XORMappedAddress{IP: from.Addr().AsSlice(), Port: int(from.Port())}}
	if unknown != nil {
		parts = []stun.Setter{request, stun.BindingError, stun.CodeUnknownAttribute, unknown}
	}
	response, err := stun.Build(parts...) // request supplies the transaction ID
	if err != nil {
		return nil, err
	}
	return response.Raw, nil
}
