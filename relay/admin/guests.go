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
	Banned   bool // its own key is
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
		if e.Stage == guests.Applicant {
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

// MoveGuests restores the ended guests that a key has invited, for example after its token was replaced. They are then counted
// against the credential with which that key would log in now: the token, which is empty for a listed or promoted key.
// It returns how many it has moved, also after an error.
func (a *Admin) MoveGuests(ctx context.Context, inviter crypto.PublicKey, token string) (moved int, err error) {
	table, err := a.guests()
	if err != nil {
		return 0, err
	}
	sponsor, err := table.SponsorOf(ctx, inviter, token)
	if err != nil {
		return 0, fmt.Errorf("the inviter could not log in with that token: %s; list it, and reload the relay",
			relay.AsRefusal(err).Sentence())
	}
	if sponsor == "" {
		return 0, errors.New("only a listed key or token can have guests; give the inviter's new token")
	}
	all, err := a.Guests(ctx)
	for _, g := range all {
		if g.Inviter != inviter || !g.Ended {
			continue
		}
		err = table.Move(ctx, g.Key, sponsor)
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
