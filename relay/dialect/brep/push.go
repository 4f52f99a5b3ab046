package brep

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/loghost"
	"github.com/sotto-relay/sotto/relay/internal/logsource"
	"github.com/sotto-relay/sotto/relay/internal/push"
)

// pushPing marks the payloads of the PINGs that decide on a push. Those of life are far smaller.
const pushPing = 1 << 63

// pushes returns nil if the server sends none.
func (c *peerConn) pushes() *push.Scheduler {
	server, _ := loghost.Of(c.port)
	return server.Push
}

// Ping implements push.Session.
func (s *session) Ping(n uint64) {
	s.reply(frame.TypePing, 0, binary.BigEndian.AppendUint64(nil, pushPing|n))
}

// confirmPush takes the payload of a PONG.
func (s *session) confirmPush(payload []byte) {
	if len(payload) == pingSize && binary.BigEndian.Uint64(payload)&pushPing != 0 && s.pushes() != nil {
		s.pushes().Answered(s.key, binary.BigEndian.Uint64(payload)&^pushPing)
	}
}

// connectPush is called after the login of an extended session.
func (s *session) connectPush(ctx context.Context) {
	p := s.pushes()
	if p == nil {
		return
	}
	if s.secondary == nil {
		p.Connect(s.key, s)
	}
	if err := p.Table.Renew(ctx, s.key); err != nil {
		s.stateFailed(err)
	}
}

func (h requestHandler) putPush(ctx context.Context, q *request) error {
	p := h.pushes()
	if p == nil {
		return errUnknownVerb
	}
	put, err := pushwire.DecodePut(q.payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	s := push.Subscription{Endpoint: put.Endpoint, P256DH: put.P256DH, Auth: put.Auth, Title: put.Title, URL: put.URL}
	if err := p.Sender.Check(&s); errors.Is(err, push.ErrForbidden) {
		return &relay.Refusal{Code: relay.CodeDenied, Reason: err.Error()}
	} else if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	server, conn := loghost.Of(h.port)
	var source push.Source
	if server.LimitSources && h.port.Source().IsValid() {
		source = logsource.Of(h.dialect.Identity, h.port.Source())
	}
	logs, err := readableLogs(conn, split(put.Logs))
	if err != nil {
		return err
	}
	switch err := p.Table.Put(ctx, h.key, s, logs, split(put.Muted), source); {
	case errors.Is(err, push.ErrGone):
		return &relay.Refusal{Code: relay.CodeExpired, Reason: err.Error()}
	case errors.Is(err, push.ErrFull):
		h.port.Limited("PushBytes")
		return &relay.Refusal{Code: relay.CodeQuota, Reason: err.Error()}
	case err != nil:
		return h.stateRefusal(err)
	}
	return h.done(q)
}

// readableLogs leaves out the logs that the session may not read, since their pushes would get around that.
func readableLogs(conn loghost.Conn, ids [][32]byte) (readable [][32]byte, _ error) {
	if mayRead, _ := conn.Permissions(); !mayRead {
		return nil, nil
	}
	for _, id := range ids {
		switch err := conn.AskToRead(relay.Address{Realm: relay.RealmLog, Name: string(id[:])}); {
		case err == nil:
			readable = append(readable, id)
		case relay.AsRefusal(err).Code != relay.CodeDenied: // the policy has failed
			return nil, err
		}
	}
	return readable, nil
}

func split(joined []byte) (ids [][32]byte) {
	for id := range slices.Chunk(joined, 32) {
		ids = append(ids, [32]byte(id))
	}
	return ids
}

func (h requestHandler) deletePush(ctx context.Context, q *request) error {
	if err := h.erasePush(ctx); err != nil {
		return h.stateRefusal(err)
	}
	return h.done(q)
}

// erasePush also removes a subscription from the time when the relay sent pushes.
func (h requestHandler) erasePush(ctx context.Context) error {
	if p := h.pushes(); p != nil {
		return p.Table.Delete(ctx, h.key)
	}
	return h.port.State().Delete(ctx, push.Bucket, string(h.key[:]))
}
