package request

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
)

// Capabilities asks the relay for its limits and features.
func (t *Table) Capabilities(ctx context.Context) (*frame.Capabilities, error) {
	return ParseCapabilities(t.Do(ctx, []byte(`{"t":"capabilities"}`)))
}

// ParseCapabilities decodes the result of a request for the capabilities. It returns err if that is not nil.
func ParseCapabilities(r *frame.Response, err error) (*frame.Capabilities, error) {
	if err != nil {
		return nil, err
	}
	caps := new(frame.Capabilities)
	if err := json.Unmarshal(r.Payload, caps); err != nil {
		return nil, fmt.Errorf("client: capabilities: %w", err)
	}
	return caps, nil
}
