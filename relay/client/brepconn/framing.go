package brepconn

import (
	"github.com/sotto-relay/sotto/frame"
)

// Framing is the [transport.Framing] of frames, for both ends of a stream.
type Framing struct{}

// Next finds the first frame in b (see frame.NextBrep).
func (Framing) Next(b []byte, most int) (skip, n int, err error) { return frame.NextBrep(b, most) }

// Head appends nothing: a frame delimits itself.
func (Framing) Head(dst []byte, _ int) []byte { return dst }
