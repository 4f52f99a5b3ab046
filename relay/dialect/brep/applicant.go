package brep

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport"
)

// An applicant is a session that a pass has admitted, and that may only ask the pass's maker to join (spec guests.md).
// This file lists what it may do, so that whatever is added to the dialect later is closed to it.

// maxRequestLetter is more than the payload of any request to join.
const maxRequestLetter = 1024

var (
	errApplicant = &relay.Refusal{Code: relay.CodeDenied, Reason: reason.Applicant}
	errPassV1    = &relay.Refusal{
		Code:   relay.CodeNotAuthenticated,
		Reason: reason.InvitationPrefix + "link works only with handshake v2",
	}
	errNoGuests = &relay.Refusal{
		Code: relay.CodeNotAuthenticated,
		Reason: reason.InvitationPrefix + "link is not enough for this relay, which admits no guests; " +
			"ask its operator " + reason.TokenSuffix,
	}
	errStandingChanged = &relay.Refusal{Code: relay.CodeGoingAway, RetryAfter: time.Millisecond}
)

// A restriction names the rules for a session that a pass has admitted.
type restriction uint8

const (
	unrestricted restriction = iota
	asApplicant
	asNewDevice // see newdevice.go
)

func restrictionOf(stage guests.Stage) restriction {
	switch stage {
	case guests.Applicant:
		return asApplicant
	case guests.NewDevice:
		return asNewDevice
	}
	return unrestricted
}

// claimAsUserOrGuest is Port.Claim for a client that may be a guest, or have a pass as its token.
func (s *session) claimAsUserOrGuest(ctx context.Context, claim relay.Claim) error {
	server, conn := host.Of(s.port)
	connectionToken, _ := s.port.Info().Value(transport.TokenKey).(string)
	pass := readPass(cmp.Or(claim.Token, connectionToken))
	if server.Guests != nil && !claim.Weak {
		conn.AdmitGuests(pass)
		if pass.DeviceNumber != 0 {
			server.Guests.AwaitDevicePass(ctx, pass.DeviceNumber)
		}
		if pass.Token != "" || server.Guests.StageOf(s.key) == guests.Applicant {
			claim.Selects = s.selectsForApplicant(claim.Selects)
		}
	}
	err := s.port.Claim(claim)
	if err == nil {
		s.restriction = restrictionOf(s.standing().Stage)
		return nil
	}
	switch {
	case pass.Token == "" || !lacksCredentials(err):
		return err
	case server.Guests == nil:
		return errNoGuests
	case claim.Weak:
		return errPassV1
	}
	return err
}

func readPass(token string) host.Pass {
	if !passwire.IsPass(token) {
		return host.Pass{}
	}
	pass := host.Pass{Token: token, ID: passwire.ID(token), DeviceNumber: passwire.DeviceNumber(token)}
	if pass.DeviceNumber != 0 {
		pass.Game = passwire.MeetingName(pass.DeviceNumber)
	}
	return pass
}

// lacksCredentials reports whether a login has failed for want of credentials, rather than by a ban or a failure.
func lacksCredentials(err error) bool { return relay.AsRefusal(err).Code == relay.CodeNotAuthenticated }

func (c *peerConn) standing() guests.Standing {
	_, conn := host.Of(c.port)
	standing, _ := conn.Invitation()
	return standing
}

// selectsForApplicant leaves the letters of everybody but the maker in an applicant's inbox, and all in that of a new
// device. selects may be nil.
func (s *session) selectsForApplicant(selects func(*relay.Message) bool) func(*relay.Message) bool {
	return func(m *relay.Message) bool {
		standing := s.standing()
		if standing.Stage == guests.NewDevice {
			return false
		}
		if standing.Stage == guests.Applicant && m.From.Name != string(standing.Inviter[:]) {
			return false
		}
		return selects == nil || selects(m)
	}
}

// receiveFromApplicant takes a frame after the handshake.
func (s *session) receiveFromApplicant(ctx context.Context, f *frame.Brep, msg []byte) error {
	switch f.Type {
	case frame.TypePing, frame.TypePong, frame.TypeAck, frame.TypeSkip, frame.TypeLifetime:
		return s.receiveExtended(ctx, f, msg)
	case frame.TypeNodeInfo: // clients ask for other relays by themselves
		return nil
	}
	server, _ := host.Of(s.port)
	if server.Guests.StageOf(s.key) != guests.Applicant { // a refusal would make the client give up what it may do now
		return errStandingChanged
	}
	switch f.Type {
	case frame.TypeRequest:
		s.handler().handle(ctx, f)
	case frame.TypeSealed:
		return s.forwardRequestToJoin(f, msg)
	default:
		s.replyError(f.ID, errApplicant.Code, errApplicant.Reason)
	}
	return nil
}

// forwardRequestToJoin forwards a letter that could be a request to join, as far as the relay can tell.
func (s *session) forwardRequestToJoin(f *frame.Brep, msg []byte) error {
	server, _ := host.Of(s.port)
	standing, err := server.Guests.Standing(s.key)
	sealed, decodeErr := frame.DecodeSealed(f.Payload)
	isRequest := decodeErr == nil && sealed.KeyID == [8]byte{} && len(f.Payload) <= maxRequestLetter &&
		f.Flags&frame.FlagEphemeral == 0 && [32]byte(f.Payload) == standing.Inviter
	switch {
	case err != nil:
		s.replyError(f.ID, relay.CodeDenied, err.Error())
	case !isRequest:
		s.replyError(f.ID, errApplicant.Code, errApplicant.Reason)
	case !server.Guests.AllowLetter(s.key):
		s.replyError(f.ID, relay.CodeQuota, "you have asked to join too often; wait for the maker of your invitation link")
	default:
		return s.forwardSealed(f, msg)
	}
	return nil
}

// checkApplicantRequest returns nil if an applicant may make a request. It needs its cards, so that the maker can seal
// the group's key to them.
func (h requestHandler) checkApplicantRequest(q *request) error {
	switch q.verb {
	case "capabilities", "put_card", logs.PutLastingVerb, role.ClaimVerb:
		return nil
	case "get_card": // some clients publish a card only if the relay has none
		if key, _ := q.key(); key == h.key {
			return nil
		}
	case "attach": // clients send it by themselves, and take this answer silently
		return unavailable(reason.Applicant)
	}
	return errApplicant
}

// restrictFeatures removes all but the usable features, for a reason.
func restrictFeatures(answer *frame.Capabilities, reason string, usable ...string) {
	offered := answer.Features
	answer.Features, answer.Unavailable = nil, make(map[string]string)
	for _, feature := range offered {
		if slices.Contains(usable, feature) {
			answer.Features = append(answer.Features, feature)
		} else {
			answer.Unavailable[feature] = reason
		}
	}
}
