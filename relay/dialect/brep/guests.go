package brep

import (
	"context"

	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// This file has the requests of a link's maker (spec guests.md). See applicant.go for the side of its holder.

const (
	reasonGuestsOff = "the relay admits no guests; its operator can start it with --guests, or set node.Config.Guests"
	reasonNoSponsor = "only users with a listed key or token can invite guests; the relay's operator can promote a guest"
)

// whyNoPasses returns why a new pass of this session would admit nobody, or "".
func (c *peerConn) whyNoPasses() string {
	server, conn := host.Of(c.port)
	_, sponsor := conn.Invitation()
	switch {
	case server.Guests == nil:
		return reasonGuestsOff
	case sponsor == "":
		return reasonNoSponsor
	}
	err := server.Guests.CheckRoom(sponsor)
	if err != nil {
		return err.Error()
	}
	return ""
}

func (h requestHandler) putPasses(ctx context.Context, q *request) error {
	server, conn := host.Of(h.port)
	if server.Guests == nil {
		return unavailable(reasonGuestsOff)
	}
	passes, err := passwire.DecodePasses(q.payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	_, sponsor := conn.Invitation()
	for _, p := range passes {
		wanted := guests.Pass{Maker: h.key[:], Sponsor: sponsor, Expires: p.Expires, State: guests.PassState(p.State)}
		err = server.Guests.PutPass(ctx, p.ID, wanted)
		if err != nil {
			return h.stateRefusal(err)
		}
	}
	return h.done(q)
}

func (h requestHandler) addGuest(ctx context.Context, q *request) error {
	server, _ := host.Of(h.port)
	if server.Guests == nil {
		return unavailable(reasonGuestsOff)
	}
	id, err := q.text("pass")
	if err != nil {
		return err
	}
	key, err := q.key()
	if err != nil {
		return err
	}
	err = server.Guests.AddGuest(ctx, h.key, id, key)
	if err == guests.ErrGuestLimit {
		h.port.Limited("Guests")
		return &relay.Refusal{Code: relay.CodeQuota, Reason: err.Error()}
	}
	if err != nil {
		return h.stateRefusal(err)
	}
	return h.done(q)
}
