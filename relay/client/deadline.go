package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// A letter with a deadline has the content version u8 ‖ deadline u64 ms ‖ inner content (spec native.md, "Deadlines").
const (
	deadlineType    crypto.ContentType = 10
	deadlineVersion                    = 1
	deadlineHead                       = 1 + 8

	maxDeadlineMillis = 253402300799999 // the end of the year 9999
)

var errInvalidDeadline = errors.New("client: invalid deadline: it must be between the years 1970 and 9999; " +
	"for a letter without one, leave the option out")

// Deadline says that the letter must not be handled at or after t. The Client stops sending it then, and the
// recipient discards it if its own clock or its relay's has reached t. Both report [ErrDeadline]. A handler that has
// begun in time is not interrupted.
//
// The deadline is inside the letter, which must be sealed. The relay is told only the remaining time, rounded up to
// 1, 2, 4, 8, ... minutes. When that time has passed, the relay deletes the letter, to leave room for later letters.
func Deadline(t time.Time) SendOption {
	return func(o *sendOptions) {
		if t.Before(time.UnixMilli(1)) || t.After(time.UnixMilli(maxDeadlineMillis)) {
			o.err = errInvalidDeadline
		}
		// Without a monotonic reading, the time in which the machine sleeps counts too.
		o.deadline = time.UnixMilli(t.UnixMilli())
	}
}

// lifetimeFrame returns the frame that tells the relay for how long to keep a letter (spec native.md, "Lifetimes").
func lifetimeFrame(id [16]byte, remaining time.Duration) *frame.Brep {
	exponent := bits.Len64(uint64(max(remaining-1, 0) / time.Minute))
	return &frame.Brep{Type: frame.TypeLifetime, ID: id, Payload: []byte{byte(exponent)}}
}

func wrapDeadline(inner crypto.Content, deadline time.Time) (crypto.Content, error) {
	head := binary.BigEndian.AppendUint64([]byte{deadlineVersion}, uint64(deadline.UnixMilli()))
	data, err := inner.AppendBinary(head)
	if err != nil {
		return crypto.Content{}, fmt.Errorf("client: content: %w", err)
	}
	return crypto.Content{Type: deadlineType, Data: data}, nil
}

func unwrapDeadline(data []byte) (inner crypto.Content, deadline time.Time, err error) {
	switch {
	case len(data) > 0 && data[0] != deadlineVersion:
		return inner, deadline, errContentType
	case len(data) <= deadlineHead:
		return inner, deadline, crypto.ErrMalformed
	case crypto.ContentType(data[deadlineHead]) > crypto.File:
		return inner, deadline, errContentType
	}
	millis := binary.BigEndian.Uint64(data[1:])
	if millis == 0 || millis > maxDeadlineMillis {
		return inner, deadline, crypto.ErrMalformed
	}
	inner, err = crypto.ParseContent(data[deadlineHead:])
	return inner, time.UnixMilli(int64(millis)), err
}
