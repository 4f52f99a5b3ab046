package brep

import (
	"context"
	"encoding/json"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/dialect/brep/internal/logstore"
)

// listGroups implements spec logs.md, "Listing groups".
func (h requestHandler) listGroups(_ context.Context, q *request) (err error) {
	var after string
	if q.in.Get("after") != nil {
		if after, err = q.text("after"); err != nil {
			return err
		}
	}
	rows, next, err := h.logSession().ListGroups(logstore.Listing{
		After:    after,
		Blocked:  func(owner crypto.PublicKey) bool { return h.common.blocks.has(h.key, owner) },
		Listener: h.parts().listener,
	})
	if err == nil {
		h.respond(q, logs.EncodeGroups(rows, next))
	}
	return err
}

// logRoom implements the request of spec logs.md, "Room".
func (h requestHandler) logRoom(_ context.Context, q *request) error {
	room, err := h.logSession().Room()
	if err == nil {
		answer, _ := json.Marshal(room) // it has only strings
		h.respond(q, answer)
	}
	return err
}

// eraseGroupUse forgets which groups the session's key has used or left.
func (h requestHandler) eraseGroupUse(ctx context.Context) error {
	if !h.keepsLogs() {
		return nil
	}
	return h.logSession().EraseMarks(ctx)
}
