package service

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/relay/client/channel"
)

// An answer travels as the request of a channel call, to the process that sent the request letter (spec services.md, "Answers"):
//
//	kind u8 ‖ request id 16 ‖ body or text
const (
	kindBody  = 1
	kindError = 2

	answerHead   = 1 + 16
	maxErrorText = 1024
)

// MaxAnswer is the maximum size of an answer in bytes, just under 1 MiB.
const MaxAnswer = channel.MaxCallBody - answerHead

// A RemoteError reports that the handler of a request returned an error, that its answer was larger than [MaxAnswer],
// or that the recipient has no handler for the subject.
type RemoteError struct {
	Message string // at most 1,024 bytes, chosen by the recipient
}

func (e *RemoteError) Error() string { return fmt.Sprintf("service: remote error: %q", e.Message) }

// A result is what a handler has returned.
type result struct {
	body []byte
	err  error
}

func encodeAnswer(request [16]byte, body []byte, err error) []byte {
	if err == nil && len(body) > MaxAnswer {
		err = fmt.Errorf("the answer has %d bytes, but the limit is %d; use a stored file", len(body), MaxAnswer)
	}
	if err != nil {
		return slices.Concat([]byte{kindError}, request[:], []byte(errorText(err.Error())))
	}
	return slices.Concat([]byte{kindBody}, request[:], body)
}

func decodeAnswer(b []byte) (request [16]byte, r result, ok bool) {
	if len(b) < answerHead {
		return request, r, false
	}
	switch b[0] {
	case kindBody:
		r.body = b[answerHead:]
	case kindError:
		r.err = &RemoteError{Message: errorText(string(b[answerHead:]))}
	default:
		return request, r, false
	}
	return [16]byte(b[1:]), r, true
}

func errorText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxErrorText)], "")
}
