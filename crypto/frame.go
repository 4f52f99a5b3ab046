package crypto

import "github.com/sotto-relay/sotto/internal/wire/label"

const framePrefixSize = len(label.Frame) + 1 + 16

// SignFrame returns the signature for the header of a frame that is passed on to
// others (native.md "Header fields": PUBLISH, ROOM_SEND, SEALED): over a label,
// the type as sent, the message id and the payload.
func SignFrame(from *Identity, frameType uint8, id [16]byte, payload []byte) [64]byte {
	b := make([]byte, 0, framePrefixSize+len(payload))
	return from.Sign(append(appendFramePrefix(b, frameType, id), payload...))
}

// VerifyFrame checks a signature that [SignFrame] made, with the errors of [Verify]. Pass the type
// that the sender used, even if the relay has changed it, as from PUBLISH to MESSAGE.
func VerifyFrame(sender PublicKey, frameType uint8, id [16]byte, payload []byte, sig *[64]byte) error {
	return verify(sender, appendFramePrefix(make([]byte, 0, framePrefixSize), frameType, id), payload, sig)
}

// appendFramePrefix appends what a frame's signature covers before the payload.
func appendFramePrefix(b []byte, frameType uint8, id [16]byte) []byte {
	b = append(b, label.Frame...)
	b = append(b, frameType)
	return append(b, id[:]...)
}
