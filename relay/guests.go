package relay

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport"
)

// This file admits the keys that Server.Authenticate has refused, but that a user has invited (spec guests.md). Only a
// dialect that restricts applicants can ask for that, through host.Conn.AdmitGuests.

const (
	guestSweepInterval = time.Hour

	// applicantGrace is how long an applicant may stay connected after its pass has ended. The maker's answer may be under way.
	applicantGrace = 5 * time.Second

	guestBasis      = "sotto-guest-v1" // the Permit.Basis of every key that the table admits
	promotedSponsor = "sotto-user-v1:" // followed by a promoted user's key in hex
)

// errLoginAgain ends a session whose terms have changed. Its client logs in again, and repeats what it could not do.
var errLoginAgain = &Refusal{
	Code: CodeGoingAway, Reason: "the invitation has changed; log in again", RetryAfter: time.Millisecond,
}

// guestDoor decides on guests and applicants, and ends their sessions when they are no longer admitted.
type guestDoor struct {
	server *Server
	table  *guests.Table

	applicantsDue atomic.Bool // they will be checked again within applicantGrace
}

func (s *Server) buildGuests() {
	if s.Authenticate == nil || s.AuthenticateSponsor == nil {
		return
	}
	d := &guestDoor{server: s}
	d.table = guests.NewTable(guests.Config{
		State: s.State, Limit: s.limits.Guests, Log: s.log,
		Sync:       func() error { return s.backend.node.syncBans() },
		KeyChanged: d.keyChanged, PassChanged: d.recheckApplicants,
	})
	s.guests = d
	s.host.Guests = &host.Guests{Table: d.table, Sponsor: d.describeSponsor, SponsorOf: d.sponsorOf}
}

func (d *guestDoor) sweep() {
	err := d.table.Sweep(d.server.ctx)
	if err != nil {
		d.server.host.StoreFailed(fmt.Errorf("cannot delete expired passes: %w", err))
	}
}

// hook returns the function that is consulted in place of Server.Authenticate.
func (d *guestDoor) hook(in host.Pass) authenticator {
	return func(ctx context.Context, c Credentials) (Permit, error) {
		key, _ := c.Address.Key()
		if c.Token == in.Token {
			c.Token = ""
		}
		_, err := d.table.Standing(key)
		c.Invited = in.ID != "" || err != guests.ErrStranger
		permit, err := d.server.Authenticate(ctx, c)
		if err == nil || !c.Invited || !isRejection(AsRefusal(err)) {
			return permit, err
		}
		permit, guestErr := d.admitInvited(ctx, key, in)
		if guestErr == guests.ErrStranger || c.Token != "" && isGuestRefusal(guestErr) {
			return Permit{}, err
		}
		return permit, guestRefusal(guestErr)
	}
}

// isRejection reports whether a refusal is a decision, rather than a failure to decide.
func isRejection(r *Refusal) bool { return r.Code == CodeNotAuthenticated || r.Code == CodeDenied }

func isGuestRefusal(err error) bool { return errors.As(err, new(guests.Refusal)) }

// guestRefusal returns an error of the table as the peer may see it.
func guestRefusal(err error) error {
	switch {
	case err == nil || errors.As(err, new(*Refusal)):
		return err
	case isGuestRefusal(err):
		return &Refusal{Code: CodeNotAuthenticated, Reason: err.Error()}
	case errors.Is(err, inbox.ErrStorageFull):
		return &Refusal{Code: CodeStorageFull, Reason: "the relay has no room to store another guest"}
	}
	return &Refusal{Code: CodeOverloaded, Close: transport.CloseTryLater, Reason: "the relay cannot check its guests now", Err: err}
}

func (d *guestDoor) admitInvited(ctx context.Context, key guests.Key, in host.Pass) (Permit, error) {
	if in.DeviceNumber != 0 {
		return d.admitNewDevice(ctx, key, in)
	}
	return d.admit(ctx, key, in.ID)
}

// admit returns the permit of a key that may have presented the pass with an ID. A guest needs no pass.
func (d *guestDoor) admit(ctx context.Context, key guests.Key, passID string) (Permit, error) {
	seen := d.table.StageOf(key)
	permit, err := d.permitOfEntry(ctx, key)
	isOut := err == guests.ErrStranger || isGuestRefusal(err)
	if passID == "" || !isOut && permit.guest.Stage != guests.Applicant {
		return permit, err
	}
	hasEnded := seen == guests.Guest
	offered, err := d.table.Offer(key, passID)
	if hasEnded && isGuestRefusal(err) { // it may still present the pass with which it has joined
		return Permit{}, guests.ErrEnded
	}
	if err == nil {
		_, err = d.permit(ctx, key, offered)
	}
	if err == nil {
		err = d.table.Present(ctx, key, passID, seen)
	}
	if err != nil {
		return Permit{}, err
	}
	return d.permitOfEntry(ctx, key)
}

func (d *guestDoor) permitOfEntry(ctx context.Context, key guests.Key) (Permit, error) {
	if former, ok := d.table.FormerStanding(key); ok { // its sponsor may have been restored
		permit, err := d.permit(ctx, key, former)
		if err != guests.ErrEnded {
			return permit, err
		}
	}
	standing, err := d.table.Standing(key)
	if err != nil {
		return Permit{}, err
	}
	return d.permit(ctx, key, standing)
}

// permit returns the terms for a standing. A guest has those of its sponsor, except that it cannot invite.
func (d *guestDoor) permit(ctx context.Context, key guests.Key, standing guests.Standing) (Permit, error) {
	if standing.Stage == guests.User {
		permit := promotedPermit(key)
		permit.guest = standing
		return permit, nil
	}
	permit, err := d.checkSponsor(ctx, standing.Sponsor, standing.Inviter)
	if err != nil {
		return Permit{}, err
	}
	permit.Subject = string(standing.Stage) + " of " + permit.Subject
	permit.Sponsor, permit.Basis, permit.guest = "", guestBasis, standing
	if standing.Stage == guests.Applicant {
		if d.server.admission.Bans().HasAddress(KeyAddress(standing.Inviter)) {
			return Permit{}, guests.ErrEnded
		}
		permit.Topics, permit.Groups = new(TopicPermissions), new(GroupPermissions)
		permit.Logs, permit.Files = new(LogPermissions), new(FilePermissions)
	}
	return permit, nil
}

func promotedPermit(key guests.Key) Permit {
	return Permit{Basis: guestBasis, Sponsor: promotedSponsor + hex.EncodeToString(key[:])}
}

// checkSponsor returns the present permit of the credential with which a key has invited somebody, or guests.ErrEnded.
func (d *guestDoor) checkSponsor(ctx context.Context, sponsor string, inviter guests.Key) (permit Permit, err error) {
	if strings.HasPrefix(sponsor, promotedSponsor) {
		if d.table.StageOf(inviter) != guests.User {
			return Permit{}, guests.ErrEnded
		}
		permit = promotedPermit(inviter)
	} else {
		permit, err = d.server.AuthenticateSponsor(ctx, sponsor)
	}
	if err != nil && !isRejection(AsRefusal(err)) {
		return Permit{}, err
	}
	bans := d.server.admission.Bans()
	isKeyBanned := permit.TokenID == "" && bans.HasAddress(KeyAddress(inviter)) // the key is the credential then
	hasExpired := !permit.Expires.IsZero() && !time.Now().Before(permit.Expires)
	if err != nil || isKeyBanned || hasExpired || bans.HasPermit(permit.Subject, permit.TokenID) {
		return Permit{}, guests.ErrEnded
	}
	if permit.Subject == "" {
		permit.Subject = "key " + hex.EncodeToString(inviter[:4])
	}
	return permit, nil
}

// describeSponsor implements host.Guests.Sponsor.
func (d *guestDoor) describeSponsor(ctx context.Context, e guests.Entry) (subject string, err error) {
	permit, err := d.checkSponsor(ctx, e.Sponsor, guests.Key(e.Inviter))
	return permit.Subject, err
}

// sponsorOf implements host.Guests.SponsorOf.
func (d *guestDoor) sponsorOf(ctx context.Context, key guests.Key, token string) (string, error) {
	s := d.server
	conn := ConnInfo{Dialect: "brep", Remote: &net.UnixAddr{Net: "unix"}, Opened: time.Now(), Value: func(any) any { return nil }}
	c := Credentials{Conn: conn, Address: KeyAddress(key), Token: token}
	call := func(hook func(context.Context, Credentials) error, c Credentials) *Refusal {
		return consult(ctx, s, conn.Dialect, hookAuthenticate, hook, c)
	}
	permit, r := s.authenticate(d.hook(host.Pass{}), c, call)
	if r != nil {
		return "", r
	}
	return permit.Sponsor, nil
}

// checkPush refuses a push to a device that was admitted as a guest, unless it still would be. d may be nil.
func (d *guestDoor) checkPush(ctx context.Context, info PushInfo) error {
	if d == nil {
		return &Refusal{Code: CodeDenied}
	}
	key, _ := info.To.Key()
	permit, err := d.permitOfEntry(ctx, key)
	isBanned := d.server.admission.Bans().HasPermit(permit.Subject, permit.TokenID)
	if err == guests.ErrStranger || permit.guest.Stage == guests.Applicant || isBanned {
		return &Refusal{Code: CodeDenied}
	}
	return guestRefusal(err)
}

func (d *guestDoor) keyChanged(key guests.Key, was guests.Stage) {
	if was == guests.User {
		d.recheckAll() // its guests end with it
		return
	}
	d.server.tasks.Start(func() { d.recheck(func(_ guests.Stage, a Address) bool { return a == KeyAddress(key) }) })
	d.recheckApplicants() // the sponsor may have no room for them now
}

// recheckApplicants lets all changes within applicantGrace share one check, since one request can change hundreds of passes.
func (d *guestDoor) recheckApplicants() {
	if d.applicantsDue.Swap(true) {
		return
	}
	d.server.tasks.Start(func() {
		select {
		case <-time.After(applicantGrace):
			d.applicantsDue.Store(false)
			d.recheck(func(stage guests.Stage, _ Address) bool { return stage.IsRestricted() })
		case <-d.server.tasks.Closed():
		}
	})
}

// recheckAll is also called after each new ban, which may be that of a sponsor. d may be nil.
func (d *guestDoor) recheckAll() {
	if d != nil {
		d.server.tasks.Start(func() { d.recheck(func(guests.Stage, Address) bool { return true }) })
	}
}

// recheck asks about the selected sessions of guests and applicants again.
func (d *guestDoor) recheck(selected func(guests.Stage, Address) bool) {
	d.server.reauthenticate(func(p *Port) bool {
		permit, address := p.auth.settled()
		return permit.guest.Stage != "" && selected(permit.guest.Stage, address)
	}, 0)
}

// AdmitGuests implements host.Conn.
func (c hostConn) AdmitGuests(pass host.Pass) {
	if c.server.guests != nil {
		c.auth.hook = c.server.guests.hook(pass)
	}
}

// Invitation implements host.Conn.
func (c hostConn) Invitation() (standing guests.Standing, sponsor string) {
	permit := c.auth.current()
	return permit.guest, permit.Sponsor
}
