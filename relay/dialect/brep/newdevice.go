package brep

import (
	"context"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay"
)

// A new device is a session that a device pass has admitted, and that may only meet the pass's maker (spec guests.md).
// This file lists what it may do, so that whatever is added to the dialect later is closed to it.

var errNewDevice = &relay.Refusal{Code: relay.CodeDenied, Reason: reason.NewDevice}

// receiveFromNewDevice takes a frame after the handshake.
func (s *session) receiveFromNewDevice(ctx context.Context, f *frame.Brep, msg []byte) error {
	switch {
	case f.Type == frame.TypePing || f.Type == frame.TypePong || f.Type == frame.TypeRequest:
		return s.receiveExtended(ctx, f, msg)
	case f.Type == frame.TypeNodeInfo: // clients ask for other relays by themselves
	case f.IsChannel() && len(f.Payload) >= recipientSize && [recipientSize]byte(f.Payload) == s.standing().Inviter:
		return s.forwardChannel(f, msg)
	default:
		s.replyError(f.ID, errNewDevice.Code, errNewDevice.Reason)
	}
	return nil
}

// checkNewDeviceRequest returns nil if a new device may make a request. Its permit allows only one game.
func checkNewDeviceRequest(q *request) error {
	switch q.verb {
	case "capabilities", "find_match", "cancel_match", "bind", "unbind", role.ClaimVerb:
		return nil
	case "attach", "put_card", "get_card": // clients send these by themselves, and take this answer silently
		return unavailable(reason.NewDevice)
	}
	return errNewDevice
}
