package brep

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/pool"
)

// This file implements spec pools.md, "Dead jobs".

var errDeadRequest = &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid request about dead jobs"}

// aboutDead decodes a request about dead jobs, and returns it with the server's pools.
func (h requestHandler) aboutDead(q *request) (*pool.Table, *poolwire.Request, error) {
	server, _ := host.Of(h.port)
	if server.Inbox == nil {
		return nil, nil, unavailable("pools need an inbox; set relay.Server.Inbox")
	}
	r := new(poolwire.Request)
	if json.Unmarshal(q.payload, r) != nil {
		return nil, nil, errDeadRequest
	}
	return server.Pools, r, nil
}

func (h requestHandler) listDead(ctx context.Context, q *request) error {
	pools, r, err := h.aboutDead(q)
	if err != nil {
		return err
	}
	_, conn := host.Of(h.port)
	if !conn.HasRoom() && !conn.WaitForRoom() {
		return ctx.Err()
	}
	page, err := readDeadPage(ctx, pools, relay.KeyAddress(h.key), r)
	if err != nil {
		return h.deadRefusal(err)
	}
	answer, err := json.Marshal(page)
	if err != nil {
		return err
	}
	payload := frame.AppendResponse(nil, q.number, answer)
	f := frame.Brep{Type: frame.TypeResponse, Sender: h.dialect.Identity.Public(), Payload: payload}
	conn.SendPage(f.Append(nil), nil)
	return nil
}

func readDeadPage(ctx context.Context, pools *pool.Table, a relay.Address, r *poolwire.Request) (*poolwire.Page, error) {
	total, err := pools.CountDead(ctx, a)
	if err != nil {
		return nil, err
	}
	page := &poolwire.Page{Type: r.Type, Total: total, Jobs: []poolwire.Dead{}}
	room := poolwire.PageBytes
	for dead, err := range pools.Dead(ctx, a, r.Seq) {
		if err != nil {
			return nil, err
		}
		m := &dead.Message
		if len(page.Jobs) > 0 && len(m.Data) > room || len(page.Jobs) == poolwire.PageJobs {
			break
		}
		part := m.Data
		if dead.Seq == r.Seq {
			part = part[min(uint64(r.Offset), uint64(len(part))):]
		}
		from, _ := m.From.Key()
		page.Jobs = append(page.Jobs, poolwire.Dead{
			Seq: dead.Seq, From: hex.EncodeToString(from[:]), ID: hex.EncodeToString(m.ID[:]), Time: dead.Stored.UnixMilli(),
			Reason: dead.Reason, Size: len(m.Data), Data: part[:min(len(part), room)],
		})
		room -= len(m.Data)
	}
	return page, nil
}

// changeDead revives or deletes a dead job.
func (h requestHandler) changeDead(ctx context.Context, q *request) error {
	pools, r, err := h.aboutDead(q)
	if err != nil {
		return err
	}
	from, fromErr := hex.DecodeString(r.From)
	id, idErr := hex.DecodeString(r.ID)
	if fromErr != nil || idErr != nil || len(from) != recipientSize || len(id) != len(relay.ID{}) {
		return errDeadRequest
	}
	change := pools.DeleteDead
	if q.verb == poolwire.ReviveVerb {
		change = pools.Revive
	}
	err = change(ctx, relay.KeyAddress(h.key), pool.DeadName{Seq: r.Seq, From: [32]byte(from), ID: relay.ID(id)})
	if err != nil {
		return h.deadRefusal(err)
	}
	return h.done(q)
}

func (h requestHandler) deadRefusal(err error) error {
	if errors.Is(err, pool.ErrNotDead) || errors.Is(err, inbox.ErrExpired) {
		return &relay.Refusal{Code: relay.CodeNotFound, Reason: pool.ErrNotDead.Error()}
	}
	return h.stateRefusal(err)
}
