package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/relay/internal/admit"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

const (
	maxBans     = 10_000
	maxBanName  = 4096 // bytes
	bansToSweep = 16   // expired bans that each new one deletes
)

// A Ban keeps somebody out of a relay. It has one of Address, Source, Subject and TokenID.
type Ban struct {
	// Address may not log in. A key in RealmBrep or RealmMailbox is banned from both.
	Address Address `json:",omitzero"`

	// Source may not connect. An IPv6 prefix is widened to at least /64; see [Source].
	Source netip.Prefix `json:",omitzero"`

	// Alias and X25519Key, if not zero, are banned with Address. They are for the address and the key
	// that the same user has in the json dialect.
	Alias     Address  `json:",omitzero"`
	X25519Key [32]byte `json:",omitzero"`

	// Subject and TokenID refuse the peers whose [Permit] has the same value.
	Subject string `json:",omitempty"`
	TokenID string `json:",omitempty"`

	Since time.Time // set by Server.Ban
	Until time.Time `json:",omitzero"` // zero means until it is lifted
}

// record returns b in the form in which it is stored.
func (b Ban) record() (*admit.Ban, error) {
	b.Address, b.Source = bannedAs(canonical(b.Address)), unmapped(b.Source).Masked()
	if b.Source.Bits() > 64 {
		b.Source, _ = b.Source.Addr().Prefix(64)
	}
	kinds := []bool{b.Address.Name != "", b.Source.IsValid(), b.Subject != "", b.TokenID != ""}
	switch {
	case len(slices.DeleteFunc(kinds, func(isSet bool) bool { return !isSet })) != 1:
		return nil, errors.New("relay: a ban needs either an address or a source, a subject or a token ID")
	case max(len(b.Address.Name), len(b.Alias.Name), len(b.Subject), len(b.TokenID)) > maxBanName:
		return nil, fmt.Errorf("relay: the name in a ban must not exceed %d bytes", maxBanName)
	}
	return (*admit.Ban)(&b), nil
}

// bannedAs returns the address under which a is banned.
func bannedAs(a Address) Address {
	if a.Realm == RealmMailbox {
		a.Realm = RealmBrep
	}
	return a
}

// Ban records b in the State, in place of any earlier ban of the same target, and returns it
// as recorded. New connections, logins and mailbox requests are then refused with CodeDenied, in a
// cluster on every node. Existing sessions are not ended; package admin does both. A server holds up
// to 10,000 bans.
func (s *Server) Ban(ctx context.Context, b Ban) (Ban, error) {
	b.Since = time.Now()
	record, err := b.record()
	if err != nil {
		return Ban{}, err
	}
	err = s.changeBans(ctx, func(ctx context.Context, table *admit.Bans) error {
		expired := slices.DeleteFunc(table.All(), func(old *admit.Ban) bool { return old.Active(b.Since) })
		if s.host.DoubtsClock() {
			expired = nil
		}
		for _, old := range expired[:min(len(expired), bansToSweep)] {
			if err := s.writeBan(ctx, old.Key(), nil); err != nil {
				return err
			}
		}
		if table.Get(record.Key()) == nil && table.Len() >= maxBans {
			return fmt.Errorf("relay: there are already %d bans; lift some, or ban a whole network instead", maxBans)
		}
		return s.writeBan(ctx, record.Key(), record.Record())
	})
	return Ban(*record), err
}

// Unban lifts the ban of exactly the target of b, and reports whether there was one.
func (s *Server) Unban(ctx context.Context, b Ban) (lifted bool, err error) {
	record, err := b.record()
	if err != nil {
		return false, err
	}
	err = s.changeBans(ctx, func(ctx context.Context, table *admit.Bans) error {
		old := table.Get(record.Key())
		if old == nil {
			return nil
		}
		lifted = old.Active(time.Now())
		return s.writeBan(ctx, record.Key(), nil)
	})
	return lifted && err == nil, err
}

// CheckBans returns an error while the server cannot read all of its bans, or the other parts of the State that it
// keeps in memory, such as push subscriptions and retained values. It then refuses every new connection, login and mailbox
// request with CodeOverloaded. It keeps trying a State that has failed; for damaged bans, see [Server.DiscardUnreadableBans].
func (s *Server) CheckBans() error {
	s.init()
	if err := s.admission.Bans().Err(); err != nil {
		return fmt.Errorf("relay: nobody is admitted: %w", err)
	}
	return nil
}

// DiscardUnreadableBans deletes the records that are damaged or from a later version, and returns their
// number. Whom they banned is then admitted.
func (s *Server) DiscardUnreadableBans(ctx context.Context) (discarded int, err error) {
	err = s.changeBans(ctx, func(ctx context.Context, table *admit.Bans) error {
		for _, key := range table.Damaged() {
			if err := s.writeBan(ctx, key, nil); err != nil {
				return err
			}
			discarded++
		}
		return nil
	})
	return discarded, err
}

// Bans returns the bans that are in force, oldest first. It fails if [Server.CheckBans] does.
func (s *Server) Bans() (all []Ban, err error) {
	if err := cmp.Or(s.Ready(), s.CheckBans()); err != nil {
		return nil, err
	}
	for _, b := range s.admission.Bans().All() {
		if b.Active(time.Now()) {
			all = append(all, Ban(*b))
		}
	}
	slices.SortFunc(all, func(a, b Ban) int {
		return cmp.Or(a.Since.Compare(b.Since), a.Address.Compare(b.Address), a.Source.Compare(b.Source),
			cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.TokenID, b.TokenID))
	})
	return all, nil
}

// changeBans calls change with the current bans, while no other node or goroutine changes them.
func (s *Server) changeBans(ctx context.Context, change func(context.Context, *admit.Bans) error) error {
	if err := s.begin(); err != nil {
		return err
	}
	defer s.tasks.End()
	return s.bans.changing.Do(ctx, s.State, admit.BanBucket, "", func(ctx context.Context) error {
		if err := s.backend.node.syncBans(); err != nil { // Pick up the change that the lock's previous holder made.
			return err
		}
		table := s.admission.Bans()
		if table.LoadErr != nil {
			return s.CheckBans()
		}
		return change(context.WithoutCancel(ctx), table) // Cancellation could leave the State and its copy different.
	})
}

// writeBan changes the State and the server's copy of it. A nil record deletes the ban.
func (s *Server) writeBan(ctx context.Context, key string, record []byte) error {
	apply := s.bans.applyTo(s.admission.Bans())
	if err := mirror.Write(ctx, s.State, admit.BanBucket, inbox.Item{Key: key, Value: record}, apply); err != nil {
		return fmt.Errorf("relay: cannot save the bans: %w", err)
	}
	return nil
}

// bans keeps the admission's copy of the bans equal to the State, and checks peers against it.
type bans struct {
	server   *Server
	changing statelock.Locks
}

// load replaces the copy with the bans in the State.
func (b *bans) load(ctx context.Context, read mirror.Reader) error {
	table := new(admit.Bans)
	if err := read(ctx, admit.BanBucket, b.applyTo(table)); err != nil {
		return err
	}
	b.server.admission.SetBans(table)
	return nil
}

// applyTo returns the function that changes a copy. Once that is in use, those whom a new ban may affect are checked again.
func (b *bans) applyTo(table *admit.Bans) mirror.Apply {
	s := b.server
	return func(item inbox.Item, deleted bool) {
		if err := table.Apply(item, deleted); err != nil {
			s.log.Error("cannot read a stored ban, so nobody is admitted; "+admit.DamageRemedy, "key", item.Key, "err", err)
		}
		if !deleted && table == s.admission.Bans() {
			s.tasks.Start(s.router.SignalWatchers) // Make the mailbox's streams notice the ban.
			s.guests.recheckAll()
		}
	}
}

// check returns the refusal for a peer with these credentials, or nil. It is called for each claim,
// before and after the session gets its address, and for each mailbox request, also while that waits.
// A ban is recorded before sessions are ended, so of a concurrent login and ban, one always sees the other.
func (b *bans) check(c Credentials) *Refusal {
	if _, err := b.server.clusterParts(); err != nil { // the copy is missing or out of date
		return unavailable(err)
	}
	table := b.server.admission.Bans()
	if err := table.Err(); err != nil {
		return admit.Unreadable(err)
	}
	if table.Len() == 0 {
		return nil
	}
	if table.HasAddress(bannedAs(c.Address)) || table.HasX25519Key(c.X25519Key) || table.HasSource(Source(c.Conn.Remote)) {
		return admit.Banned()
	}
	return nil
}

// checkPermit returns the refusal for a banned subject or token, or nil.
func (b *bans) checkPermit(p *Permit) *Refusal {
	if b.server.admission.Bans().HasPermit(p.Subject, p.TokenID) {
		return admit.Banned()
	}
	return nil
}
