package manage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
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
	}
	return table(a.Report, "KEY\tSTATUS\tSINCE\tINVITED BY\tSPONSOR", guests, func(g admin.Guest) (any, string) {
		r := row{g.Key, "guest", g.Since.UTC(), g.Inviter, g.Sponsor}
		if g.Promoted {
			r.Status = "promoted"
		} else if g.Ended {
			r.Status = "ended"
		}
		return r, fmt.Sprintf("%v\t%s\t%s\t%.8s\t%s", g.Key, r.Status, stamp(g.Since), g.Inviter.String(), cell(g.Sponsor))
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
	who, err := a.target(ctx)
	if err != nil {
		return err
	}
	key, isKey := who.Address.Key()
	if !isKey || who.Address.Realm != relay.RealmBrep {
		return UsageError{errors.New("KEY must be a whole key, as sotto admin guests list prints it, or a contact's name")}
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
