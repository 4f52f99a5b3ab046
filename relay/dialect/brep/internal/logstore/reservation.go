package logstore

import (
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

// This file reserves a group's next roster for its owner (spec logs.md, "Rosters"). Without a reservation, a busy
// admin could always store its next roster first. The owner would then have to overrule the admin, which undoes the
// admin's latest removals, and loses the keys of those epochs.

// kindReservation is the kind in the announcement that a group's next roster is reserved.
const kindReservation = 0x40 | logs.KindRoster

const (
	reservationTime = 20 * time.Second

	// reservationPause delays each refusal, so that a client's attempts outlast the reservation.
	reservationPause = time.Second
)

var errReserved = &relay.Refusal{
	Code:   relay.CodeExpired,
	Reason: "the group's owner is changing the admins; fetch the roster, and repeat the change",
}

// refuseOutrun returns the refusal for r, a roster that is not the successor of old. If the owner has submitted r and
// will try again, it also reserves the next roster for the owner.
func (s *Session) refuseOutrun(old *storedRoster, r *roster.Roster) error {
	if s.key == r.Admins.Owner && r.Admins.Serial > old.Admins.Serial && old.Signer != s.key {
		s.conn.Announce(addressOf(withKind(r.Address().Roster(), kindReservation)))
	}
	return errNotSuccessor
}

func (g *group) reserve() { g.reservedUntil.Store(new(time.Now().Add(reservationTime))) }

func (g *group) isReserved() bool {
	until := g.reservedUntil.Load()
	return until != nil && time.Now().Before(*until)
}
