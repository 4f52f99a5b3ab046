package admin

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
)

// FreeAlias lets another key register an alias of the json dialect, and reports whether it was bound. If so, it also ends
// the alias's session. Stored messages for the alias go to whoever registers it next; [Admin.Purge] deletes them.
func (a *Admin) FreeAlias(ctx context.Context, alias string) (wasBound bool, err error) {
	wasBound, err = jsonmsg.FreeAlias(ctx, a.srv, alias)
	if err != nil {
		return false, fmt.Errorf("cannot free the alias: %w", err)
	}
	if !wasBound {
		return false, nil
	}
	target := Target{Address: relay.Address{Realm: relay.RealmJSON, Name: alias}}
	a.log.Info("admin: freed an alias", "target", target)

	kicked, err := a.Kick(ctx, target) // the next key could not take over from a session that has proven its own
	if err == nil && len(kicked.Silent) > 0 {
		err = fmt.Errorf("nodes %v did not answer", kicked.Silent)
	}
	if err != nil {
		return true, fmt.Errorf("the alias is free, but its session may still be open, so kick it: %w", err)
	}
	return true, nil
}
