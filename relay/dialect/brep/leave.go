package brep

import (
	"context"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

// This file implements the requests of spec logs.md, "Leaving".

func (h requestHandler) leaveGroup(_ context.Context, q *request) error {
	group, epoch, err := logs.DecodeLeaveRequest(&q.in)
	if err != nil {
		return invalidField(err)
	}
	err = h.logSession().Leave(group, epoch)
	if err != nil {
		return err
	}
	return h.done(q)
}

func (h requestHandler) hasLeft(_ context.Context, q *request) error {
	group, key, err := logs.DecodeHasLeftRequest(&q.in)
	if err != nil {
		return invalidField(err)
	}
	left, err := h.logSession().HasLeft(group, key)
	if err != nil {
		return err
	}
	h.respond(q, logs.EncodeHasLeft(left))
	return nil
}

func invalidField(err error) error {
	return &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid field: " + err.Error()}
}
