package brep

import (
	"context"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// This file implements the requests of spec logs.md, "Moves".

func (h requestHandler) putMove(_ context.Context, q *request) error {
	move, err := logs.DecodeMove(&q.in)
	if err != nil {
		return invalidField(err)
	}
	err = h.logSession().PutMove(move)
	if err != nil {
		return err
	}
	return h.done(q)
}

func (h requestHandler) getMove(_ context.Context, q *request) error {
	group, err := logs.DecodeGetMoveRequest(&q.in)
	if err != nil {
		return invalidField(err)
	}
	move, err := h.logSession().Move(group)
	if err != nil {
		return err
	}
	h.respond(q, logs.EncodeMove(logs.GetMoveVerb, move))
	return nil
}
