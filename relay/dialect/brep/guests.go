package brep

import (
	"context"

	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// This file has the requests of a pass's maker (spec guests.md). See applicant.go and newdevice.go for the side of its holder.

const (
	reasonGuestsOff = "the relay admits no guests; its operator can start it with --guests, or set node.Config.Guests"
	reasonNoSponsor = "only users with a listed key or token can invite guests; the relay's operator can promote a guest"

	reasonNoDeviceSponsor = "only guests and users with a listed key or token can admit a new device"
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

// whyNoDevicePass returns why this session cannot register a device pass, or "".
func (c *peerConn) whyNoDevicePass() string {
	server, conn := host.Of(c.port)
	standing, sponsor := conn.Invitation()
	switch {
	case server.Guests == nil:
		return "it needs the feature " + passwire.GuestsFeature
	case sponsor == "" && standing.Stage != guests.Guest:
		return reasonNoDeviceSponsor
	}
	return ""
}

// changeDevicePass carries out put_device_pass and delete_device_pass.
func (h requestHandler) changeDevicePass(ctx context.Context, q *request) error {
	if reason := h.whyNoDevicePass(); reason != "" {
		return unavailable(reason)
	}
	number, err := passwire.DecodeDeviceNumber(q.payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	server, conn := host.Of(h.port)
	_, sponsor := conn.Invitation()
	if q.verb == passwire.PutDeviceVerb {
		err = server.Guests.PutDevicePass(ctx, number, h.key, sponsor)
	} else {
		err = server.Guests.DeleteDevicePass(ctx, number, h.key)
	}
	if err == guests.ErrDevicePassLimit {
		return &relay.Refusal{Code: relay.CodeQuota, Reason: err.Error()}
	}
	if err != nil {
		return h.stateRefusal(err)
	}
	return h.done(q)
}
