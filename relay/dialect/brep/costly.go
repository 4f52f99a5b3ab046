package brep

import (
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

var _ relay.Throttled = (*session)(nil)

// Costly reports whether msg may fan out to many connections or use the state store.
func (s *session) Costly(msg []byte) bool {
	if len(msg) < frame.BrepHeaderSize {
		return false
	}
	switch typeOf(msg) {
	case frame.TypePublish, frame.TypeRoomSend, frame.TypeRequest, frame.TypeNodeInfo,
		frame.TypeSnapshot, frame.TypeRoster, frame.TypeRead, frame.TypeErase: // an APPEND costs as much as a letter
		return true
	}
	return false
}
