package brep

import (
	"context"
	"encoding/json"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/dialect/brep/internal/logstore"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// logFeatures returns the features of a relay that keeps logs, except for those of listsGroups.
func (c *peerConn) logFeatures() []string {
	server, _ := host.Of(c.port)
	features := []string{logs.Feature, logs.SnapshotsFeature, logs.NoticesFeature, logs.LastingFeature}
	return append(features, logstore.Features(server.Inbox)...)
}

// listsGroups reports whether the relay has the features logs.GroupsFeature and logs.LeavingFeature.
func (c *peerConn) listsGroups() bool {
	server, _ := host.Of(c.port)
	_, ok := inbox.As[inbox.Lister](server.Inbox)
	return ok && c.keepsLogs()
}

// listGroups implements spec logs.md, "Listing groups".
func (h requestHandler) listGroups(_ context.Context, q *request) (err error) {
	if !h.listsGroups() {
		return errUnknownVerb
	}
	var after string
	if q.in.Get("after") != nil {
		if after, err = q.text("after"); err != nil {
			return err
		}
	}
	rows, next, err := h.logSession().ListGroups(logstore.Listing{
		After:    after,
		Extended: h.getsNotices(), // other clients would take the rows of left groups for invitations
		Blocked:  func(owner crypto.PublicKey) bool { return h.common.blocks.has(h.key, owner) },
	})
	if err == nil {
		h.respond(q, logs.EncodeGroups(rows, next))
	}
	return err
}

// logRoom implements the request of spec logs.md, "Room".
func (h requestHandler) logRoom(_ context.Context, q *request) error {
	if !h.keepsLogs() {
		return errUnknownVerb
	}
	room, err := h.logSession().Room()
	if err == nil {
		answer, _ := json.Marshal(room) // it has only strings
		h.respond(q, answer)
	}
	return err
}

// eraseGroupUse forgets which groups the session's key has used or left.
func (h requestHandler) eraseGroupUse(ctx context.Context) error {
	if !h.listsGroups() {
		return nil
	}
	return h.logSession().EraseMarks(ctx)
}
