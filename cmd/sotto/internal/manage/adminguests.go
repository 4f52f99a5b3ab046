package manage

import (
	"context"
	"errors"
	"fmt"
	"regexp"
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

// MoveGuests counts the ended guests of an inviter against the token on standard input.
func (a *Admin) MoveGuests(ctx context.Context) error {
	inviter, err := a.listedKey(ctx, "inviter", func(g admin.Guest) crypto.PublicKey { return g.Inviter })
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
	moved, err := a.Relay.MoveGuests(ctx, inviter, strings.Join(tokens, ""))
	if err != nil {
		return err
	}
	result := struct {
		Moved int `json:"moved"`
	}{moved}
	return a.print(result, fmt.Sprintf("ended guests moved: %d", moved))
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
