package logstore

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// A roster must outlast its group's entries, or a removed member could present an old roster and get them.

// rosterLifetime returns how long a roster lasts at least after its last use.
func (k *keeper) rosterLifetime() time.Duration {
	if k.TTL < expiry.BriefLogs { // the operator wants the relay to forget sooner
		return k.TTL
	}
	return max(k.TTL, host.MinIdleLifetime)
}

// rosterExpiry returns when a roster that is stored now expires. It includes a margin, so that few uses have to store it
// again. It is never before the expiry of the previous roster, whose entries may have been stored with a longer TTL.
func (k *keeper) rosterExpiry(previous time.Time) time.Time {
	expires := time.Now().Add(k.rosterLifetime()).Add(k.TTL / 4) // the sum of the durations could overflow
	if previous.After(expires) {
		return previous
	}
	return expires
}

// needsRenewal reports whether a roster has used up its margin.
func (k *keeper) needsRenewal(expires time.Time) bool {
	return !expires.After(time.Now().Add(k.rosterLifetime()))
}

// renew stores r again if it needs renewal. After a failure, the next attempt is a minute later.
func (g *group) renew(ctx context.Context, r *storedRoster) error {
	now, after := time.Now(), g.renewAfter.Load()
	if !g.keeper.needsRenewal(r.expires) || now.Unix() < after || !g.renewAfter.CompareAndSwap(after, now.Unix()+60) {
		return nil
	}
	return g.renewNow(ctx)
}

// renewNow stores the roster and its move again, unless another session has just done so.
func (g *group) renewNow(ctx context.Context) error {
	err := g.change(ctx, func(ctx context.Context) error {
		r, err := g.current(ctx)
		if r == nil || !g.keeper.needsRenewal(r.expires) {
			return err
		}
		e, err := g.latest(ctx, g.address.Roster())
		if e == nil {
			return err
		}
		e.Stored, e.Expires = r.since, g.keeper.rosterExpiry(e.Expires)
		if r.move != nil {
			err = g.replace(ctx, newEntry(g.address.Move(), r.move.Owner, r.move.encoded, e.Expires), logspace.Normal)
			if err != nil {
				return err
			}
		}
		return g.replace(ctx, e, logspace.Normal)
	})
	if err == nil {
		g.renewAfter.Store(0)
	}
	return err
}

// use returns the group's roster if the peer is on it, and renews that.
func (s *Session) use(g *group) (*storedRoster, error) {
	r, err := g.admit(s.conn.Context(), s.key)
	if err == nil {
		if err := g.renew(s.conn.Context(), r); err != nil {
			s.conn.StoreFailed(err)
		}
	}
	return r, err
}

// useForEntry is like use, but fails if a new entry would outlast the roster because that cannot be renewed.
func (s *Session) useForEntry(g *group) (*storedRoster, error) {
	r, err := g.admit(s.conn.Context(), s.key)
	switch {
	case err != nil || !s.keeper.needsRenewal(r.expires):
		return r, err
	case time.Until(r.expires) > s.keeper.TTL:
		return s.use(g)
	}
	return r, g.renewNow(s.conn.Context())
}

// longAgo is the start time of a group that may have lost entries, whatever their present lifetime. It is no earlier
// because stores accept no time before 1970.
var longAgo = time.Unix(1, 0)

// groupStart returns since when a group may have had entries. That is stored as the time of each roster that follows old,
// which may be nil. A repair without a predecessor brings back a group whose roster has expired or was lost, with its entries.
func (k *keeper) groupStart(old *storedRoster, isRepair bool) time.Time {
	switch {
	case old != nil:
		return old.since
	case isRepair:
		return time.Unix(max(time.Now().Add(-k.TTL).Unix(), longAgo.Unix()), 0)
	}
	return time.Now()
}

// storedStart returns the groupStart of a stored roster. If the store has extended the roster's lifetime, the expiry
// shows how old the group was at that time, and so whether entries may have expired. For a roster that was not
// extended, the same calculation gives a far greater age, because of the margin in rosterExpiry.
func (k *keeper) storedStart(roster *inbox.Entry) time.Time {
	age := roster.Expires.Add(-expiry.Lasting).Sub(roster.Stored)
	if k.needsRenewal(roster.Expires) && age >= expiry.BriefLogs && age < expiry.Lasting/5 {
		return longAgo
	}
	return roster.Stored
}

// outlivedFlag returns logs.Outlived for a feed of a group that is older than the lifetime of entries, and otherwise zero.
func (g *group) outlivedFlag(log logs.ID) uint8 {
	r := g.roster.Load()
	if r != nil && log.Kind() == logs.KindFeed && (time.Since(r.since) >= g.keeper.TTL || r.since.Equal(longAgo)) {
		return logs.Outlived
	}
	return 0
}
