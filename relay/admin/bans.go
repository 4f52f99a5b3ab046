package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay"
)

// Banned is the result of [Admin.Ban].
type Banned struct {
	Ban    relay.Ban
	Kicked Kicked
}

// Ban keeps a target out for the duration d or, if d is zero, until Unban. It ends the
// target's sessions on all nodes. See [relay.Server.Ban].
func (a *Admin) Ban(ctx context.Context, t Target, d time.Duration) (result Banned, err error) {
	if d < 0 {
		err = errors.New("the duration of a ban must not be negative")
	} else if t.isOfPermit() && a.srv.Authenticate == nil {
		err = errors.New("the relay is not private, so its clients have no subjects or tokens; ban a key, name or IP address")
	}
	if err = cmp.Or(err, checkBannable(t)); err != nil {
		return result, err
	}
	ban := t.expand()
	duration := "permanent"
	if d > 0 {
		ban.Until, duration = time.Now().Add(d), d.String()
	}
	if result.Ban, err = a.srv.Ban(ctx, ban); err != nil {
		return Banned{}, err
	}
	a.log.Info("admin: added a ban", "target", t, "duration", duration)
	// The sessions must go even if the caller has stopped waiting.
	if result.Kicked, err = a.kick(context.WithoutCancel(ctx), kickOrder{t, reason.Banned}); err != nil {
		return result, fmt.Errorf("the ban is in force, but its sessions may still be open; repeat it: %w", err)
	}
	return result, nil
}

// Unban lifts the ban of exactly this target, and reports whether there was one.
func (a *Admin) Unban(ctx context.Context, t Target) (lifted bool, err error) {
	if err := checkBannable(t); err != nil {
		return false, err
	}
	if lifted, err = a.srv.Unban(ctx, t.expand()); lifted {
		a.log.Info("admin: lifted a ban", "target", t)
	}
	return lifted, err
}

// Bans lists the bans that are in force, oldest first.
func (a *Admin) Bans(context.Context) ([]relay.Ban, error) { return a.srv.Bans() }

// DiscardUnreadableBans calls [relay.Server.DiscardUnreadableBans].
func (a *Admin) DiscardUnreadableBans(ctx context.Context) (discarded int, err error) {
	if discarded, err = a.srv.DiscardUnreadableBans(ctx); discarded > 0 {
		a.log.Warn("admin: discarded unreadable bans", "count", discarded)
	}
	return discarded, err
}

func checkBannable(t Target) error {
	if t.Session != (SessionID{}) {
		return errors.New("a session cannot be banned; give its key, json:NAME, subject:NAME or IP address")
	}
	return t.check()
}
