// Package frame encodes and decodes the wire formats of a relay. It has three:
//
//   - brep, the binary format of sotto's own clients (docs/spec/brep.md and native.md)
//   - json, with one JSON object in each message (docs/spec/json.md)
//   - blind, with a readable header and a ciphertext in each frame (docs/spec/blind.md)
//
// The package checks layout only. It does no I/O, and neither signs, verifies nor encrypts.
// Package transport carries frames, package handshake authenticates a connection with them,
// and package crypto signs and seals their payloads.
//
// # brep
//
// The format began as that of the relay MERK-BREP. A "legacy" session, with one of that relay's clients,
// uses only the original frame types. An "extended" session also has the types and flags that sotto adds.
//
// A [Brep] is one frame: a header of [BrepHeaderSize] bytes with a [Type], and a payload.
// [Brep.Append] encodes a frame, and [DecodeBrep] decodes it:
//
//	f := frame.Brep{Type: frame.TypeData, Payload: []byte("hello")}
//	message := f.Append(nil)
//	decoded, err := frame.DecodeBrep(message)
//
// A WebSocket carries one frame in each binary message. In a byte stream such as TCP, frames
// follow one another directly, and [NextBrep] finds where each ends. The comment of package
// transport/tcp shows how to use it there.
//
// Between two programs of your own, the payload may be any bytes. A relay expects the layouts
// that are listed at [Type]. Many have a struct with an Append method and a Decode function,
// such as [Receipt] and [DecodeReceipt]. The others are [Ack], [Channel], [Error], [GoAway],
// [NodeInfo], [Publication] and [Sealed]. [AppendRequest] and [DecodeResponse] handle a client's
// requests and their answers.
//
// # json
//
// [Object.Parse] reads a message strictly, and [Object.Get] returns the [Value] of a member.
// Functions such as [AppendDeliver] and [AppendError] write the messages that a relay sends.
// In a byte stream, each message follows its length; see [AppendJSONHead] and [NextJSON].
//
// # blind
//
// [BlindHeader.Append] and [AppendBlind] encode a frame, and [ParseBlind] decodes it.
// [PeekHeader] and [BlindRoute] read only what is needed to route a frame.
//
// # Concurrency and memory
//
// Every function may be called from any goroutine. An [Object] or a [BlindRoute] may be used
// by only one goroutine at a time. Where a decoder says that its result aliases the input, the
// result is valid only while the input is unchanged.
//
// The decoders are safe for untrusted input. They never panic, and they check a length field
// against the input before they allocate memory for it.
package frame

import (
	"errors"
	"fmt"
)

// The decoders wrap these errors with a detail. A relay acts on the kind of error, and does not show
// the detail to its peer.
var (
	// ErrMalformed means that the bytes do not follow the format.
	ErrMalformed = errors.New("frame: malformed")

	// ErrVersion means that the frame has a version other than 1.
	ErrVersion = errors.New("frame: unsupported version")

	// ErrTooLarge means that a frame announced more than the limit.
	ErrTooLarge = errors.New("frame: too large")
)

func malformed(detail string) error { return fmt.Errorf("%w: %s", ErrMalformed, detail) }
