package brep

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logsource"
	"github.com/sotto-relay/sotto/relay/internal/push"
	"github.com/sotto-relay/sotto/relay/internal/standby"
)

// pushPing marks the payloads of the PINGs that decide on a push. Those of life are far smaller.
const pushPing = 1 << 63

// pushes returns nil if the server sends none.
func (c *peerConn) pushes() *push.Scheduler {
	server, _ := host.Of(c.port)
	return server.Push
}

// Ping implements push.Session.
func (s *session) Ping(n uint64) {
	s.reply(frame.TypePing, 0, binary.BigEndian.AppendUint64(nil, pushPing|n))
}

// IsStandby implements push.Session.
func (s *session) IsStandby() bool { return s.isStandby() }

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
		p.SetPrimary(s.key, s, true)
	}
	s.renewPush(ctx, push.Device{})
}

// renewPush extends the subscription of a device, and records how its session has been admitted.
func (c *peerConn) renewPush(ctx context.Context, device push.Device) {
	server, conn := host.Of(c.port)
	if server.Push == nil {
		return
	}
	if err := server.Push.Table.Renew(ctx, c.key, device, new(conn.Admission())); err != nil {
		c.stateFailed(err)
	}
}

// readsLetters reports whether the session reads letters whenever it is the primary one. No other holds back pushes.
func (s *session) readsLetters() bool {
	return s.secondary == nil || s.StandbyRank() == standby.Reading
}

// deviceOf takes a field that has been checked, and returns zero if that is absent.
func deviceOf(field []byte) (device push.Device) {
	copy(device[:], field)
	return device
}

// setDevice makes the session hold back the pushes of a device.
func (h requestHandler) setDevice(device push.Device) error {
	if h.reader == nil || device == (push.Device{}) || device == h.parts().device {
		return nil
	}
	_, conn := host.Of(h.port)
	if err := conn.AnnounceDevice(device); err != nil {
		return err
	}
	h.parts().device = device
	h.pushes().SetDevice(h.key, h.reader, device)
	return nil
}

// greetDevice handles the field device of a request for capabilities.
func (h requestHandler) greetDevice(ctx context.Context, q *request) error {
	if h.pushes() == nil || !q.in.Get("device").IsString() {
		return nil
	}
	sender, err := pushwire.DecodeSender(q.payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	device := deviceOf(sender.Device)
	h.renewPush(ctx, device)
	if h.reader != nil && device != h.parts().device {
		if err := h.pushes().Table.Resume(ctx, h.key, device); err != nil {
			h.stateFailed(err)
		}
	}
	return h.setDevice(device)
}

func (h requestHandler) putPush(ctx context.Context, q *request) error {
	p := h.pushes()
	if p == nil {
		return unavailable(reasonPushOff)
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
	_, conn := host.Of(h.port)
	logs, err := readableLogs(conn, split(put.Logs))
	if err != nil {
		return err
	}
	device := deviceOf(put.Device)
	err = p.Table.Put(ctx, h.key, &push.Put{
		Subscription: s, Device: device, Logs: logs, Muted: split(put.Muted), Source: h.pushSource(), Admission: conn.Admission(),
		Resumes: h.reader != nil,
	})
	if err != nil {
		return h.pushRefusal(err)
	}
	if err := h.setDevice(device); err != nil {
		return err
	}
	return h.done(q)
}

func (h requestHandler) changePushLists(ctx context.Context, q *request) error {
	p := h.pushes()
	if p == nil {
		return unavailable(reasonPushOff)
	}
	fields, err := pushwire.DecodeListChange(q.payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	change := &push.ListChange{Logs: split(fields.Logs), Muted: split(fields.Muted), Remove: fields.Remove, Source: h.pushSource()}
	if !change.Remove {
		_, conn := host.Of(h.port)
		change.Logs, err = readableLogs(conn, change.Logs)
		if err != nil {
			return err
		}
	}
	if err := p.Table.ChangeLists(ctx, h.key, change); err != nil {
		return h.pushRefusal(err)
	}
	return h.done(q)
}

func (h requestHandler) pushSource() push.Source {
	server, _ := host.Of(h.port)
	if !server.LimitSources || !h.port.Source().IsValid() {
		return push.Source{}
	}
	return logsource.Of(h.dialect.Identity, h.port.Source())
}

// pushRefusal translates an error of the table of subscriptions.
func (h requestHandler) pushRefusal(err error) error {
	switch {
	case errors.Is(err, push.ErrGone):
		return &relay.Refusal{Code: relay.CodeExpired, Reason: err.Error()}
	case errors.Is(err, push.ErrSilenced):
		return &relay.Refusal{Code: relay.CodeDenied, Reason: err.Error()}
	case errors.Is(err, push.ErrFull):
		h.port.Limited("PushBytes")
		return &relay.Refusal{Code: relay.CodeQuota, Reason: err.Error()}
	case errors.Is(err, push.ErrListsFull):
		return &relay.Refusal{Code: relay.CodeQuota, Reason: err.Error()}
	}
	return h.stateRefusal(err)
}

// readableLogs leaves out the logs that the session may not read, since their pushes would get around that.
func readableLogs(conn host.Conn, ids [][32]byte) (readable [][32]byte, _ error) {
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
	sender, err := pushwire.DecodeSender(q.payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	if err := h.pushTable().Delete(ctx, h.key, deviceOf(sender.Device), sender.HasEndpoint); err != nil {
		return h.stateRefusal(err)
	}
	return h.done(q)
}

func (h requestHandler) silenceOthers(ctx context.Context, q *request) error {
	sender, err := pushwire.DecodeSender(q.payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	n, err := h.pushTable().SilenceOthers(ctx, h.key, deviceOf(sender.Device), sender.HasEndpoint)
	if err != nil {
		return h.stateRefusal(err)
	}
	h.respond(q, fmt.Appendf(nil, `{"t":%q,"silenced":%d}`, pushwire.SilenceVerb, n))
	return nil
}

func (h requestHandler) erasePush(ctx context.Context) error { return h.pushTable().Erase(ctx, h.key) }

// pushTable returns a table that can also remove subscriptions from the time when the relay sent pushes.
func (h requestHandler) pushTable() *push.Table {
	if p := h.pushes(); p != nil {
		return p.Table
	}
	return push.NewTable(h.port.State(), 0, slog.New(slog.DiscardHandler))
}
