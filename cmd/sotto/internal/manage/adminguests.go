package manage

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

// ListGuests lists the keys that invitation links have admitted.
func (a *Admin) ListGuests(ctx context.Context) error {
	guests, err := a.Relay.Guests(ctx)
	if err != nil {
		return err
	}
	type row struct {
		Key     crypto.PublicKey `json:"key"`
		Status  string           `json:"status"`
		Since   time.Time        `json:"since"`
		Inviter crypto.PublicKey `json:"inviter"`
		Sponsor string           `json:"sponsor,omitempty"`
		Contact string           `json:"contact,omitempty"`
	}
	return table(a.Report, "KEY\tSTATUS\tSINCE\tINVITED BY\tSPONSOR", guests, func(g admin.Guest) (any, string) {
		r := row{g.Key, "guest", g.Since.UTC(), g.Inviter, g.Sponsor, a.nameOf(relay.KeyAddress(g.Key))}
		switch {
		case g.Banned:
			r.Status = "banned"
		case g.Promoted:
			r.Status = "promoted"
		case g.Ended:
			r.Status = "ended"
		}
		return r, fmt.Sprintf("%v\t%s\t%s\t%.8s\t%s", g.Key, r.Status, stamp(g.Since), g.Inviter.String(), cell(g.Sponsor)) +
			nameCell(r.Contact)
	})
}

// RemoveGuest forgets a guest.
func (a *Admin) RemoveGuest(ctx context.Context) error {
	endedBefore := a.countEndedGuests(ctx)
	defer a.warnOfEndedGuests(ctx, endedBefore)
	return a.changeGuest(ctx, a.Relay.RemoveGuest, "removed")
}

// PromoteGuest makes a guest a full user.
func (a *Admin) PromoteGuest(ctx context.Context) error {
	return a.changeGuest(ctx, a.Relay.PromoteGuest, "promoted")
}

func (a *Admin) changeGuest(ctx context.Context, change func(context.Context, crypto.PublicKey) error, status string) error {
	key, err := a.listedKey(ctx, "guest", func(g admin.Guest) crypto.PublicKey { return g.Key })
	if err != nil {
		return err
	}
	err = change(ctx, key)
	if err != nil {
		return err
	}
	result := struct {
		Key    crypto.PublicKey `json:"key"`
		Status string           `json:"status"`
	}{key, status}
	return a.print(result, fmt.Sprintf("%v: %s", result.Key, status))
}

// MoveGuests counts the ended guests of an inviter against the token on standard input, or a listed key.
func (a *Admin) MoveGuests(ctx context.Context) error {
	move, err := a.parseMove(ctx)
	if err != nil {
		return err
	}
	text, err := a.Console.ReadStdin(ctx)
	if err != nil {
		return err
	}
	var tokens []string
	for line := range input.Lines(text) {
		tokens = append(tokens, input.Token(line.Text))
	}
	if len(tokens) > 1 {
		return UsageError{errors.New("standard input has several tokens; give only the inviter's")}
	}
	move.Token = strings.Join(tokens, "")
	moved, err := a.Relay.RestoreGuests(ctx, move)
	if err != nil {
		return err
	}
	defer a.warnAfterMove(ctx, move, moved)
	result := struct {
		Moved int `json:"moved"`
	}{moved}
	return a.print(result, fmt.Sprintf("ended guests moved: %d", moved))
}

// parseMove reads the arguments of MoveGuests. An empty flag is an error, since it may be a variable that was not set.
func (a *Admin) parseMove(ctx context.Context) (move admin.GuestMove, err error) {
	if a.Before != nil {
		move.Before, err = input.Time(*a.Before, time.Now())
		if err != nil {
			return move, UsageError{fmt.Errorf("--before: %w", err)}
		}
		if move.Before.After(time.Now()) {
			return move, UsageError{errors.New("--before is in the future, and would leave nobody out; check its time zone")}
		}
	}
	if a.To != nil {
		contact, err := a.Book.Resolve(*a.To)
		if err != nil {
			return move, UsageError{fmt.Errorf("--to: %w", err)}
		}
		move.To = contact.Key
	}
	move.Inviter, err = a.listedKey(ctx, "inviter", func(g admin.Guest) crypto.PublicKey { return g.Inviter })
	return move, err
}

// warnAfterMove says who is still out, and who may be in although the operator does not want that.
func (a *Admin) warnAfterMove(ctx context.Context, move admin.GuestMove, moved int) {
	guests, _ := a.Relay.Guests(ctx) // the move has succeeded, with or without this advice
	var ended, late int
	for _, g := range guests {
		switch {
		case g.Banned:
		case g.Ended:
			ended++
		case g.Inviter == move.Inviter && !move.Before.IsZero() && !g.Since.Before(move.Before):
			late++
		}
	}
	if ended > 0 {
		a.Console.Warnf("guests who are still locked out: %d; sotto admin guests list shows them as ended", ended)
	}
	if late > 0 {
		a.Console.Warnf("warning: guests who were admitted after that time and can still log in: %d; "+
			"replace the inviter's old token, or use sotto admin guests remove", late)
	}
	if moved == 0 || !move.Before.IsZero() {
		return
	}
	bans, _ := a.Relay.Bans(ctx)
	if slices.ContainsFunc(bans, func(b relay.Ban) bool { return b.Address == relay.KeyAddress(move.Inviter) }) {
		a.Console.Warnf("warning: the inviter is banned, and without --before, any guests of a thief were moved too; " +
			"check sotto admin guests list")
	}
}

// countEndedGuests returns zero for a relay without guests.
func (a *Admin) countEndedGuests(ctx context.Context) (ended int) {
	guests, _ := a.Relay.Guests(ctx)
	for _, g := range guests {
		if g.Ended {
			ended++
		}
	}
	return ended
}

// warnOfEndedGuests says how many guests a command has locked out, given how many had ended before it.
func (a *Admin) warnOfEndedGuests(ctx context.Context, before int) {
	if n := a.countEndedGuests(ctx) - before; n > 0 {
		a.Console.Warnf("warning: guests who depended on it, and are now locked out too: %d; "+
			"to bring them back, see sotto admin guests move --help", n)
	}
}

var keyPrefix = regexp.MustCompile(`^[0-9a-f]{8,64}$`)

// listedKey returns the key in a column of the list of guests that the argument names, by its beginning or as a contact.
func (a *Admin) listedKey(
	ctx context.Context, column string, keyOf func(admin.Guest) crypto.PublicKey,
) (crypto.PublicKey, error) {
	var found crypto.PublicKey
	prefix := strings.TrimPrefix(input.Word(*a.Arg), "brep:")
	if !keyPrefix.MatchString(prefix) {
		contact, err := a.Book.Resolve(*a.Arg)
		if err != nil {
			return found, UsageError{errors.New("give a key from sotto admin guests list, " +
				"its first 8 or more digits, or a contact's name")}
		}
		prefix = contact.Key.String()
	}
	guests, err := a.Relay.Guests(ctx)
	if err != nil {
		return found, err
	}
	for _, g := range guests {
		switch key := keyOf(g); {
		case !strings.HasPrefix(key.String(), prefix), key == found:
		case found != crypto.PublicKey{}:
			return found, errors.New("several keys begin with those digits; copy the whole one from sotto admin guests list --json")
		default:
			found = key
		}
	}
	if found == (crypto.PublicKey{}) {
		return found, fmt.Errorf("that key is no %s of this relay; copy it from sotto admin guests list", column)
	}
	return found, nil
}
