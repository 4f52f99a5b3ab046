package protocol

import (
	"encoding/binary"
	"math"
	"time"
)

// A CallKind says what a message of a call contains (spec channel.md, "Calls").
type CallKind uint8

// The kinds of the messages of a call.
const (
	CallRequest  CallKind = 1
	CallResponse CallKind = 2
	CallError    CallKind = 3
	CallRefusal  CallKind = 4
	CallCancel   CallKind = 5
)

const (
	// MaxCallHeader is the size of the longest header, which is that of a request.
	MaxCallHeader = 1 + 8 + 4

	// MaxCallBody is the size of the largest request or response.
	MaxCallBody = MaxMessage - MaxCallHeader

	// MaxCallError is the size of the longest error text.
	MaxCallError = 1024
)

// AllCalls is the ID of a refusal that stands for all later requests, because the listener is shutting down.
const AllCalls = 0

// A Call is one message of a call:
//
//	kind u8 ‖ call id u64 ‖ [time left in ms u32] ‖ body
type Call struct {
	Kind     CallKind
	ID       uint64
	TimeLeft time.Duration // only in a request; zero means no limit
	Body     []byte
}

// AppendHeader appends everything that precedes the body. TimeLeft is rounded up.
func (c *Call) AppendHeader(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, byte(c.Kind)), c.ID)
	if c.Kind != CallRequest {
		return dst
	}
	var millis uint32
	if c.TimeLeft <= math.MaxUint32*time.Millisecond {
		millis = uint32((c.TimeLeft + time.Millisecond - 1) / time.Millisecond)
	}
	return binary.BigEndian.AppendUint32(dst, millis)
}

// DecodeCall decodes a message, which Body aliases.
func DecodeCall(b []byte) (c Call, ok bool) {
	if len(b) < 1+8 {
		return Call{}, false
	}
	c = Call{Kind: CallKind(b[0]), ID: binary.BigEndian.Uint64(b[1:]), Body: b[9:]}
	switch c.Kind {
	case CallRequest:
		if len(c.Body) < 4 {
			return Call{}, false
		}
		c.TimeLeft, c.Body = time.Duration(binary.BigEndian.Uint32(c.Body))*time.Millisecond, c.Body[4:]
		return c, true
	case CallResponse:
		return c, len(c.Body) <= MaxCallBody
	case CallError:
		return c, len(c.Body) <= MaxCallError
	case CallRefusal, CallCancel:
		return c, len(c.Body) == 0
	}
	return Call{}, false
}
