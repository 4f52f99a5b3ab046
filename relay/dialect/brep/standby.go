package brep

import (
	"bytes"
	"context"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/standby"
)

var _ standby.Session = (*session)(nil)

var errNotStandby = &relay.Refusal{Code: relay.CodeDenied, Reason: "only a standby session can claim the primary role"}

// StandbyRank implements standby.Session.
func (s *session) StandbyRank() standby.Rank {
	switch {
	case s.form != formExtended || s.options&frame.FlagLoginStandby == 0:
		return standby.None
	case s.options&frame.FlagLoginWorker != 0:
		return standby.Working
	case s.options&frame.FlagLoginYielding != 0:
		return standby.Yielding
	}
	return standby.Reading
}

func (s *session) isStandby() bool { return s.StandbyRank() != standby.None }

// hasRole and isPrimary may be called from any goroutine.
func (s *session) hasRole() bool   { return s.secondary != nil && s.secondary.hasRole.Load() }
func (s *session) isPrimary() bool { return s.secondary == nil || s.hasRole() }

// RoleChanged implements standby.Session.
func (s *session) RoleChanged(primary bool) (notice []byte) {
	had := s.secondary.hasRole.Swap(primary)
	switch {
	case primary && !had:
		s.sent.consumers.Add(1)
	case had && !primary:
		s.sent.consumers.Add(-1)
	}
	if pushes := s.pushes(); pushes != nil && s.readsLetters() {
		pushes.SetPrimary(s.key, s, primary)
	}
	f := frame.Brep{Type: frame.TypeResponse, Sender: s.dialect.Identity.Public(), Payload: role.Notice(primary)}
	return f.Append(nil)
}

func (h requestHandler) claimPrimary(_ context.Context, q *request) error {
	switch {
	case h.standby != standby.None:
		_, conn := host.Of(h.port)
		err := conn.ClaimRole()
		if err != nil {
			return err
		}
	case h.secondary:
		return errNotStandby
	}
	return h.done(q)
}

// maxGroupLetter is more than the size of any letter about a group. The largest has a roster and as many removals.
const maxGroupLetter = 32 << 10

// mayBeAboutGroups selects the letters for a yielding session, which would have to download the others only to skip them.
func mayBeAboutGroups(m *relay.Message) bool {
	if len(m.Data) > maxGroupLetter {
		return false
	}
	_, sealed, ok := decodeSealedFrame(m.Data)
	isForIdentity := sealed.KeyID == [8]byte{} // Signals, requests to join and controls are sealed like that.
	return ok && (isForIdentity || wire.IsQuiet(m.ID) || bytes.HasPrefix(m.ID[:], []byte(roster.Marker)))
}
