package frame

import "encoding/binary"

// A ChannelKind says what a channel frame contains (spec channel.md, "Frames").
type ChannelKind uint8

// The kinds of channel frames.
const (
	ChannelOpen   ChannelKind = 1
	ChannelAccept ChannelKind = 2
	ChannelReject ChannelKind = 3
	ChannelRecord ChannelKind = 4
	ChannelBounce ChannelKind = 5
	ChannelQuery  ChannelKind = 6
	ChannelGone   ChannelKind = 7
)

const (
	// SuiteChannel is the suite byte of a SEALED frame that belongs to a channel.
	SuiteChannel = 0x10

	// ChannelHeaderSize is the size of a channel frame's payload before its body.
	ChannelHeaderSize = 32 + 1 + 16 + 16 + 1 + 16

	// MaxChannelPayload is the size of the largest payload of a channel frame.
	MaxChannelPayload = 64 << 10

	// minChannelBody makes the payload at least as long as that of any other SEALED frame.
	minChannelBody = 7
)

var errChannel = malformed("not the payload of a channel frame")

// A Channel is the payload of a channel frame:
//
//	recipient 32 ‖ suite u8 ‖ to 16 ‖ from 16 ‖ kind u8 ‖ channel id 16 ‖ body
type Channel struct {
	Recipient [32]byte // Ed25519 public key, not checked
	To, From  [16]byte // endpoints of the recipient and of the sender
	Kind      ChannelKind
	ID        [16]byte
	Body      []byte
}

// IsChannel reports whether f is a channel frame. Its payload may still be malformed.
func (f *Brep) IsChannel() bool {
	return f.Type == TypeSealed && len(f.Payload) > 32 && f.Payload[32] == SuiteChannel
}

// DecodeChannel decodes the payload of a channel frame, which Body aliases. A payload with another
// suite or an invalid size is ErrMalformed, wrapped.
func DecodeChannel(b []byte) (Channel, error) {
	if len(b) < ChannelHeaderSize+minChannelBody || len(b) > MaxChannelPayload || b[32] != SuiteChannel {
		return Channel{}, errChannel
	}
	return Channel{
		Recipient: [32]byte(b), To: [16]byte(b[33:]), From: [16]byte(b[49:]),
		Kind: ChannelKind(b[65]), ID: [16]byte(b[66:]), Body: b[ChannelHeaderSize:],
	}, nil
}

// Append appends the encoded payload to dst and returns the extended slice.
func (c *Channel) Append(dst []byte) []byte {
	dst = append(dst, c.Recipient[:]...)
	dst = append(dst, SuiteChannel)
	dst = append(dst, c.To[:]...)
	dst = append(dst, c.From[:]...)
	dst = append(dst, byte(c.Kind))
	dst = append(dst, c.ID[:]...)
	return append(dst, c.Body...)
}

// Bounce returns the payload that tells sender why c was not delivered. It travels in a frame whose
// sender is c.Recipient.
func (c *Channel) Bounce(sender [32]byte, code Code) Channel {
	body := make([]byte, minChannelBody)
	binary.BigEndian.PutUint16(body, uint16(code))
	body[2] = byte(c.Kind)
	return Channel{Recipient: sender, To: c.From, From: c.To, Kind: ChannelBounce, ID: c.ID, Body: body}
}

// Bounced returns the contents of a decoded BOUNCE: why a frame was not delivered, and its kind.
func (c *Channel) Bounced() (Code, ChannelKind) {
	return Code(binary.BigEndian.Uint16(c.Body)), ChannelKind(c.Body[2])
}
