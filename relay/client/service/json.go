package service

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
)

// JSON returns a [Handler] that decodes the body for f, and encodes its answer, with encoding/json. A body that cannot be
// decoded is an error of the handler.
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

// RequestJSON is [Service.Request] with a body and an answer in JSON. An answer that cannot be decoded is a [*RemoteError].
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

// SubmitJSON is [Service.Submit] with a body in JSON.
func SubmitJSON(ctx context.Context, s *Service, to crypto.PublicKey, subject string, in any, options ...Option) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("service: cannot encode the body as JSON: %w", err)
	}
	return s.Submit(ctx, to, subject, body, options...)
}
