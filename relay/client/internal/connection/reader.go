package connection

import (
	"bytes"
	"errors"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/transport"
)

// maxReadAhead bounds the bytes that a Reader holds. It leaves room for a full window of letters.
const maxReadAhead = 3 * inbound.WindowBytes

// A Reader returns the frames of a connection in order, and lets the goroutine that reads them wait for the answer
// to a request in between. It belongs to that goroutine.
type Reader struct {
	conn *brepclient.Client

	// held has the frames that AwaitResponse has read ahead, and bytes is their size.
	held  []received
	bytes int

	// ended is the error with which the connection has ended during AwaitResponse.
	ended error
}

// received is a frame, or transport.ErrTooLarge in place of a frame.
type received struct {
	frame frame.Brep
	err   error
}

func (r *received) size() int { return frame.BrepHeaderSize + len(r.frame.Payload) }

// HasEnded reports whether the connection has ended during AwaitResponse.
func (r *Reader) HasEnded() bool { return r.ended != nil }

// Next is like brepclient.Client.Receive.
func (r *Reader) Next() (frame.Brep, error) {
	if r.ended != nil {
		return frame.Brep{}, r.ended
	}
	if len(r.held) == 0 {
		return r.conn.Receive()
	}
	first := r.held[0]
	r.held[0] = received{}
	r.held = r.held[1:]
	r.bytes -= first.size()
	return first.frame, first.err
}

var errNoAnswer = errors.New("client: the relay has sent too many frames before its answer")

// AwaitResponse returns the response to call, and holds the frames before it for Next. The error is a request.Refusal,
// errNoAnswer after maxReadAhead, or r.ended; the held frames are lost with the connection. The payload of the frame that
// Next has returned last becomes invalid.
func (r *Reader) AwaitResponse(call *request.Call) (*frame.Response, error) {
	for r.bytes < maxReadAhead {
		f, err := r.conn.Receive()
		if err != nil && !errors.Is(err, transport.ErrTooLarge) {
			r.ended = err
			return nil, err
		}
		f.Payload = bytes.Clone(f.Payload)
		if response, refusal := answerTo(call, &f); response != nil || refusal != nil {
			return response, refusal
		}
		early := received{f, err}
		r.held = append(r.held, early)
		r.bytes += early.size()
	}
	return nil, errNoAnswer
}

// answerTo returns the response to call or its refusal. Both are nil if the frame does not answer call.
func answerTo(call *request.Call, f *frame.Brep) (_ *frame.Response, refusal error) {
	switch f.Type {
	case frame.TypeError:
		if e, err := frame.DecodeError(f.Flags, f.Payload); err == nil && e.ID == call.ID {
			return nil, request.Refusal(e.Code)
		}
	case frame.TypeResponse:
		response, err := frame.DecodeResponse(f.Payload)
		if err != nil || response.Req != call.Number {
			return nil, nil
		}
		if response.Refused {
			return nil, request.Refusal(response.Code)
		}
		return response, nil
	}
	return nil, nil
}
