package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// A Guest is a key that an invitation link has admitted to a private relay (docs/spec/guests.md).
type Guest struct {
	Key     crypto.PublicKey
	Inviter crypto.PublicKey
	Since   time.Time

	// Sponsor is the subject of the credential that the guest is counted against. It is empty if Promoted or Ended is set.
	Sponsor string

	Promoted bool // it is a full user, and can invite
	Ended    bool // it is not admitted, because its sponsor is not
	Banned   bool // Banned is set if the guest's own key is banned.
}

var (
	errNoGuests = errors.New("the relay admits no guests; start it with --guests, or set node.Config.Guests")
	errNoGuest  = errors.New("that key is no guest of this relay; copy it from the list of guests")
)

func (a *Admin) guests() (*host.Guests, error) {
	err := a.srv.Ready()
	if err != nil {
		return nil, err
	}
	table := host.OfServer(a.srv).Guests
	if table == nil {
		return nil, errNoGuests
	}
	return table, nil
}

// Guests lists the guests, including those that have been promoted or have ended, oldest first.
func (a *Admin) Guests(ctx context.Context) ([]Guest, error) {
	table, err := a.guests()
	if err != nil {
		return nil, err
	}
	entries, err := table.All()
	if err != nil {
		return nil, err
	}
	bans, err := a.srv.Bans()
	if err != nil {
		return nil, err
	}
	var all []Guest
	for key, e := range entries {
		e = e.WithoutPass()
		if e.Stage == "" {
			continue
		}
		g := Guest{Key: key, Inviter: crypto.PublicKey(e.Inviter), Since: time.Unix(e.Since, 0), Promoted: e.Stage == guests.User}
		g.Banned = slices.ContainsFunc(bans, func(b relay.Ban) bool { return b.Address == relay.KeyAddress(key) })
		if !g.Promoted {
			g.Sponsor, err = table.Sponsor(ctx, e)
			g.Ended = err == guests.ErrEnded
			if err != nil && !g.Ended {
				return nil, err
			}
		}
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b Guest) int { return cmp.Or(a.Since.Compare(b.Since), slices.Compare(a.Key[:], b.Key[:])) })
	return all, nil
}

// RemoveGuest forgets a guest. All nodes then end its sessions, and those of the guests that it has invited since its
// promotion. It stays in its groups, and a link that is still open can admit it again; use [Admin.Ban] to prevent that.
func (a *Admin) RemoveGuest(ctx context.Context, key crypto.PublicKey) error {
	return a.changeGuest(ctx, key, (*guests.Table).Remove, "admin: removed a guest")
}

// PromoteGuest makes a guest a full user, who no longer depends on a sponsor, and can invite guests.
func (a *Admin) PromoteGuest(ctx context.Context, key crypto.PublicKey) error {
	return a.changeGuest(ctx, key, (*guests.Table).Promote, "admin: promoted a guest")
}

// A GuestMove selects the ended guests of one inviter, and names their new sponsor.
type GuestMove struct {
	Inviter crypto.PublicKey

	// Before, unless it is zero, leaves out the guests that were admitted at this time or later, as by a thief of the key.
	Before time.Time `json:",omitzero"`

	// To, unless it is zero, replaces Inviter as their inviter.
	To crypto.PublicKey `json:",omitzero"`

	// Token is that with which their inviter logs in from now on. It is empty for a listed or promoted key.
	Token string
}

func (m GuestMove) selects(g Guest) bool {
	isInTime := m.Before.IsZero() || g.Since.Unix() < m.Before.Unix() // Since has only whole seconds
	return g.Inviter == m.Inviter && g.Ended && isInTime
}

// MoveGuests is [Admin.RestoreGuests] for all ended guests of an inviter who has kept its key.
func (a *Admin) MoveGuests(ctx context.Context, inviter crypto.PublicKey, token string) (moved int, err error) {
	return a.RestoreGuests(ctx, GuestMove{Inviter: inviter, Token: token})
}

// RestoreGuests admits ended guests again, after their inviter's token or key was replaced. They are then counted against
// the credential with which the inviter would log in now. It returns how many it has moved, also after an error.
func (a *Admin) RestoreGuests(ctx context.Context, m GuestMove) (moved int, err error) {
	table, err := a.guests()
	if err != nil {
		return 0, err
	}
	inviter := cmp.Or(m.To, m.Inviter)
	sponsor, err := newSponsor(ctx, table, inviter, m.Token)
	if err != nil {
		return 0, err
	}
	all, err := a.Guests(ctx)
	for _, g := range all {
		if !m.selects(g) {
			continue
		}
		err = table.Move(ctx, g.Key, sponsor, inviter)
		if err != nil {
			err = fmt.Errorf("only %d guests were moved: %w", moved, err)
			break
		}
		moved++
	}
	if moved > 0 {
		a.log.Info("admin: moved guests to another sponsor", "inviter", inviter.String(), "guests", moved)
	}
	return moved, err
}

// newSponsor returns the sponsor that an inviter would get by logging in with a token, if that can have guests.
func newSponsor(ctx context.Context, table *host.Guests, inviter crypto.PublicKey, token string) (string, error) {
	const giveKey = "if the inviter has a new key, give that with --to or GuestMove.To"
	sponsor, err := table.SponsorOf(ctx, inviter, token)
	switch {
	case err != nil && token == "":
		return "", fmt.Errorf("the inviter could not log in without a token: %s; give its token, or %s",
			relay.AsRefusal(err).Sentence(), giveKey)
	case err != nil:
		return "", fmt.Errorf("the inviter could not log in with that token: %s; list it, and reload the relay",
			relay.AsRefusal(err).Sentence())
	case sponsor == "":
		return "", errors.New("only a listed key or token can have guests; give the inviter's new token, or promote the inviter")
	}
	_, err = table.Sponsor(ctx, guests.Entry{Sponsor: sponsor, Inviter: inviter[:]})
	if err == guests.ErrEnded {
		return "", errors.New("the key or token that would be their sponsor is banned; " + giveKey)
	}
	return sponsor, err
}

type guestChange func(*guests.Table, context.Context, guests.Key) error

func (a *Admin) changeGuest(ctx context.Context, key crypto.PublicKey, change guestChange, message string) error {
	table, err := a.guests()
	if err != nil {
		return err
	}
	err = change(table.Table, ctx, key)
	if err == guests.ErrStranger {
		return errNoGuest
	}
	if err == nil {
		a.log.Info(message, "target", key.String())
	}
	return err
}
