package logs

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
)

// The requests that store and fetch a group's signed move.
const (
	PutMoveVerb = "put_move"
	GetMoveVerb = "get_move"
)

// Move returns the ID under which a relay stores the group's signed move.
func (g Group) Move() ID {
	id := g.Roster()
	id[len(g)] = byte(KindMove)
	return id
}

// GetMoveRequest returns the request for a group's move.
func GetMoveRequest(group Group) []byte {
	return fmt.Appendf(nil, `{"t":%q,"group":"%x"}`, GetMoveVerb, group[:])
}

// DecodeGetMoveRequest returns the field of a request with GetMoveVerb.
func DecodeGetMoveRequest(request *frame.Object) (Group, error) { return decodeGroup(request) }

// EncodeMove returns a request with PutMoveVerb, or an answer to GetMoveVerb, whose move may be empty.
func EncodeMove(verb string, move []byte) []byte {
	return fmt.Appendf(nil, `{"t":%q,"move":"%x"}`, verb, move)
}

// DecodeMove returns the move in a result of EncodeMove, without verifying it.
func DecodeMove(o *frame.Object) ([]byte, error) {
	move, err := hex.AppendDecode(nil, o.Text(o.Get("move")))
	if err != nil {
		return nil, errors.New(`"move" must be hexadecimal`)
	}
	return move, nil
}
