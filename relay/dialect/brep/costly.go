package brep

import (
	"context"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

// This file implements spec native.md, "Publication rate".

var (
	_ relay.Throttled = (*session)(nil)
	_ relay.Paced     = (*session)(nil)
)

// Costly reports whether msg may fan out to many connections or use the state store.
func (s *session) Costly(msg []byte) bool {
	if len(msg) < frame.BrepHeaderSize {
		return false
	}
	switch typeOf(msg) {
	case frame.TypePublish, frame.TypeRoomSend, frame.TypeRequest, frame.TypeNodeInfo,
		frame.TypeSnapshot, frame.TypeRoster, frame.TypeRead, frame.TypeErase, frame.TypeDelete: // an APPEND costs as much as a letter
		return true
	}
	return false
}

// KeepsUp returns what the peer last said with set_pace.
func (s *session) KeepsUp() bool { return s.requests.keepsUp.Load() }

func (h requestHandler) setPace(_ context.Context, q *request) error {
	fast, ok := q.in.Get("fast").Bool()
	if !ok {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid field: fast"}
	}
	h.state.keepsUp.Store(fast)
	return h.done(q)
}
