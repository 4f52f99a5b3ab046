package brep

import (
	"context"
	"sync/atomic"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logsource"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
)

// This file implements spec records.md, "Requests".

func (c *peerConn) records() *recordstore.Table {
	server, _ := host.Of(c.port)
	return server.Records
}

// A recordListener sends one connection the notices of its key's records.
type recordListener struct {
	recordstore.Listener
	stop func()

	// told is set from a notice until the next list_records, so at most one notice waits for a slow reader.
	told atomic.Bool
}

// listenForRecords may be called only during Receive.
func (c *peerConn) listenForRecords() {
	parts := c.parts()
	if parts.records != nil {
		parts.records.told.Store(false)
		return
	}
	server, conn := host.Of(c.port)
	l := new(recordListener)
	l.Changed = func() {
		if l.told.Swap(true) || !server.Tasks.Begin() {
			return
		}
		go func() {
			defer server.Tasks.End()
			notice := recordwire.Message{Type: recordwire.NoticeEvent}
			f := frame.Brep{Type: frame.TypeResponse, Sender: c.dialect.Identity.Public(), Payload: notice.Encode()}
			conn.SendPage(f.Append(nil), nil)
		}()
	}
	l.stop = server.Records.Listen(c.key, &l.Listener)
	parts.records = l
}

// renewRecords is called after a login.
func (c *peerConn) renewRecords(ctx context.Context) {
	err := c.records().Renew(ctx, c.key)
	if err != nil {
		c.stateFailed(err)
	}
}

func (h requestHandler) listRecords(ctx context.Context, q *request) error {
	h.listenForRecords() // first, so that no change is missed
	versions, err := h.records().List(ctx, h.key)
	if err != nil {
		return h.stateRefusal(err)
	}
	answer := recordwire.Message{Type: q.verb, Records: versions}
	h.respond(q, answer.Encode())
	return nil
}

func (h requestHandler) getRecord(ctx context.Context, q *request) error {
	get, err := q.aboutRecord()
	if err != nil {
		return err
	}
	answer := recordwire.Message{Type: q.verb, ID: get.ID}
	answer.Version, answer.Data, err = h.records().Get(ctx, h.key, get.ID)
	if err != nil {
		return h.stateRefusal(err)
	}
	h.respond(q, answer.Encode())
	return nil
}

func (h requestHandler) putRecord(ctx context.Context, q *request) error {
	put, err := q.aboutRecord()
	if err != nil {
		return err
	}
	err = h.records().Put(ctx, h.recordWriter(), put)
	switch err {
	case nil, recordstore.ErrConflict:
		answer := recordwire.Message{Type: q.verb, ID: put.ID, Conflict: err != nil}
		h.respond(q, answer.Encode())
		return nil
	case recordstore.ErrQuota:
		return &relay.Refusal{Code: relay.CodeQuota, Reason: err.Error()}
	case recordstore.ErrFull, recordstore.ErrShare, recordstore.ErrNetworkShare:
		h.port.Limited("RecordBytes")
		return &relay.Refusal{Code: relay.CodeStorageFull, Reason: err.Error()}
	}
	return h.stateRefusal(err)
}

func (h requestHandler) recordWriter() recordstore.Writer {
	source := h.port.Source()
	w := recordstore.Writer{Key: h.key}
	w.MayAdd = func(size int) bool {
		allowed := h.common.stateShare.AllowIn(h.port.State(), source, size, sharePeriod)
		if !allowed {
			h.port.Limited("StateBytes")
		}
		return allowed
	}
	server, _ := host.Of(h.port)
	if server.LimitSources && source.IsValid() {
		w.Source = logsource.Of(h.dialect.Identity, source)
		if network := recordstore.NetworkOf(source); network.IsValid() {
			w.Network = logsource.Of(h.dialect.Identity, network)
		}
	}
	if h.optional != nil && h.optional.records != nil {
		w.Listener = &h.optional.records.Listener
	}
	return w
}

// aboutRecord returns the fields of a get_record or a put_record.
func (q *request) aboutRecord() (*recordwire.Message, error) {
	m, err := recordwire.Decode(q.payload)
	if err != nil {
		return nil, &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	return m, nil
}
