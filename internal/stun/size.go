package stun

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// MaxMessageSize bounds a message, in bytes. Binding messages are made to fit a datagram of this size.
const MaxMessageSize = 548

const (
	headerSize  = 20
	magicCookie = "\x21\x12\xa4\x42"
)

var (
	errNotSTUN  = errors.New("the data is not a STUN message")
	errTooLarge = fmt.Errorf("the STUN message has more than %d bytes", MaxMessageSize)
)

// Size returns the size of the message at the start of b, or 0 if b is shorter than a header.
func Size(b []byte) (int, error) {
	if len(b) < headerSize {
		return 0, nil
	}
	size := headerSize + int(binary.BigEndian.Uint16(b[2:]))
	switch {
	case b[0]>>6 != 0 || size%4 != 0 || string(b[4:8]) != magicCookie:
		return 0, errNotSTUN
	case size > MaxMessageSize:
		return 0, errTooLarge
	}
	return size, nil
}
