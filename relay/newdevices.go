package relay

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// This file admits a new device for as long as it takes to link it (spec guests.md, "Linking a device").

// admitNewDevice returns the permit of a key that has presented a device pass. It stores nothing.
func (d *guestDoor) admitNewDevice(ctx context.Context, key guests.Key, in host.Pass) (Permit, error) {
	own, err := d.permitOfEntry(ctx, key)
	if err == nil && own.guest.Stage != guests.Applicant {
		return own, nil
	}
	pass, err := d.table.DevicePass(in.DeviceNumber)
	if err != nil {
		return Permit{}, err
	}
	ofMaker, err := d.permitOfMaker(ctx, pass)
	if err == guests.ErrStranger || isGuestRefusal(err) {
		return Permit{}, guests.ErrNoDevicePass
	}
	if err != nil {
		return Permit{}, err
	}
	expires := time.Unix(pass.Expires, 0)
	if !ofMaker.Expires.IsZero() && ofMaker.Expires.Before(expires) {
		expires = ofMaker.Expires
	}
	return Permit{
		Subject:    "new device of " + ofMaker.Subject,
		TokenID:    ofMaker.TokenID,
		Basis:      guestBasis,
		Expires:    expires,
		Groups:     &GroupPermissions{Games: []string{in.Game}},
		Topics:     new(TopicPermissions),
		Logs:       new(LogPermissions),
		Files:      new(FilePermissions),
		Recipients: ofMaker.Recipients,
		guest:      guests.Standing{Stage: guests.NewDevice, Inviter: guests.Key(pass.Maker)},
	}, nil
}

// permitOfMaker returns the terms on which the maker of a device pass would be admitted now.
func (d *guestDoor) permitOfMaker(ctx context.Context, pass guests.DevicePass) (Permit, error) {
	maker := guests.Key(pass.Maker)
	switch {
	case d.server.admission.Bans().HasAddress(KeyAddress(maker)):
		return Permit{}, guests.ErrEnded
	case pass.Sponsor != "":
		return d.checkSponsor(ctx, pass.Sponsor, maker)
	}
	permit, err := d.permitOfEntry(ctx, maker)
	if permit.guest.Stage == guests.Applicant {
		return Permit{}, guests.ErrEnded
	}
	return permit, err
}
