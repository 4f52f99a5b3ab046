package brep

import (
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep/internal/logstore"
)

// This file implements spec logs.md, "Notices".

var errNotices = &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid field: notices must be a boolean"}

// listenIfAsked handles the field "notices" of a request for the capabilities.
func (h requestHandler) listenIfAsked(q *request) error {
	field := q.in.Get("notices")
	if field == nil {
		return nil
	}
	wanted, ok := field.Bool()
	if !ok {
		return errNotices
	}
	if wanted && h.keepsLogs() && !h.getsNotices() {
		h.parts().listener = logstore.Listen(h.port, h.dialect.Identity, h.key)
	}
	return nil
}

// getsNotices may be called only during Receive.
func (c *peerConn) getsNotices() bool { return c.optional != nil && c.optional.listener != nil }
