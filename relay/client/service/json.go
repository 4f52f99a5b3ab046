package service

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
)

// JSON returns a [Handler] that uses encoding/json to decode the body for f and to encode f's answer. If the body
// cannot be decoded, the Handler returns an error without calling f.
func JSON[In, Out any](f func(ctx context.Context, r *Request, in In) (Out, error)) Handler {
	return func(ctx context.Context, r *Request) ([]byte, error) {
		var in In
		if err := json.Unmarshal(r.Body, &in); err != nil {
			return nil, fmt.Errorf("cannot decode the body as JSON: %w", err)
		}
		out, err := f(ctx, r, in)
		if err != nil {
			return nil, err
		}
		return json.Marshal(out)
	}
}

// RequestJSON is like [Service.Request], but encodes the body and decodes the answer as JSON. If the answer cannot be
// decoded, the error is a [*RemoteError].
func RequestJSON[Out any](
	ctx context.Context, s *Service, to crypto.PublicKey, subject string, in any, options ...Option,
) (Out, error) {
	var out Out
	body, err := json.Marshal(in)
	if err != nil {
		return out, notDelivered(err)
	}
	answer, err := s.Request(ctx, to, subject, body, options...)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(answer, &out); err != nil {
		return out, &RemoteError{Message: errorText("cannot decode the answer as JSON: " + err.Error())}
	}
	return out, nil
}

// SubmitJSON is like [Service.Submit], but encodes the body as JSON.
func SubmitJSON(ctx context.Context, s *Service, to crypto.PublicKey, subject string, in any, options ...Option) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("service: cannot encode the body as JSON: %w", err)
	}
	return s.Submit(ctx, to, subject, body, options...)
}
