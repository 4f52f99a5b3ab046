package subscription

import (
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// A Kind says what a Feed follows.
type Kind uint8

// The kinds of Feed.
const (
	Topic Kind = iota
	Room
	Watch // it has presence, but no publications
)

// A Key names a topic or filter, a room, or a watched public key in hex.
type Key struct {
	Kind Kind
	Name string
}

// FrameType returns the type of the frames that publish to a topic or room.
func (k Key) FrameType() frame.Type {
	if k.Kind == Room {
		return frame.TypeRoomSend
	}
	return frame.TypePublish
}

func (k Key) subscribeRequest() []byte {
	switch k.Kind {
	case Room:
		return append(frame.AppendText([]byte(`{"t":"join_room","roster":true,"room":`), k.Name), '}')
	case Watch:
		return request.Body("watch", "key", k.Name)
	}
	return request.Body("subscribe", "topic", k.Name)
}

func (k Key) unsubscribeRequest() []byte {
	switch k.Kind {
	case Room:
		return request.Body("leave_room", "room", k.Name)
	case Watch:
		return request.Body("unwatch", "key", k.Name)
	}
	return request.Body("unsubscribe", "topic", k.Name)
}
