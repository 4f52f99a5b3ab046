package share

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// This file lists and revokes the links that the user has made.

// listWait bounds the wait for other commands that are changing the list.
const listWait = 10 * time.Second

// keep adds a link to the user's list, and returns its ID there. If that fails, it warns and returns "".
func (u *uploader) keep(ctx context.Context, ref files.Ref) string {
	ctx, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	options, _ := u.describe()
	l := &account.SentLink{
		Code: ref.Token(), Relay: u.Address, RelayKey: ref.Relay(), Name: options.Name, Size: ref.Size(), Expires: ref.Expires(),
	}
	if err := account.KeepSentLink(ctx, u.Console, l); err != nil {
		u.Console.Warnf("the link is not added to sotto share --list, so save its code if you may want to revoke it: %v", err)
		return ""
	}
	return l.ID()
}

// forget removes a link from the user's list, also after an interrupt.
func forget(ctx context.Context, con *console.Console, code files.Token) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), listWait)
	defer cancel()
	if err := account.ForgetSentLink(ctx, con, code); err != nil {
		con.Warnf("the link stays in sotto share --list until it expires: %v", err)
	}
}

// List prints the user's links, without their codes. It does not connect.
func List(con *console.Console, asJSON bool) error {
	links, err := account.SentLinks(con)
	if err != nil {
		return err
	}
	if len(links) == 0 && !asJSON {
		con.Warnf("no links are kept on this machine; sotto share --link PATH makes one")
	}
	for _, l := range links {
		if asJSON {
			err = console.WriteJSON(con.Stdout, map[string]any{
				"type": "sent", "id": l.ID(), "name": l.Name, "size": l.Size, "expires": l.Expires.UTC(), "relay": l.Relay,
			})
		} else {
			_, err = fmt.Fprintln(con.Stdout, console.Printable(fmt.Sprintf("%s: %s (%s) at %s, until %s",
				l.ID(), l.Name, console.InUnits(l.Size), l.Relay, l.Expires.Format(expiryLayout))))
		}
		if err != nil {
			return outputError(err)
		}
	}
	return nil
}

// Revoke erases the file of a link. sent is its entry in the user's list, or nil.
func Revoke(ctx context.Context, o *meet.Options, code files.Token, sent *account.SentLink) error {
	return runStored(ctx, o, func(ctx context.Context, c *client.Client) error {
		err := files.Erase(ctx, c, code)
		isItsRelay := sent != nil && o.ExpectsKey(sent.RelayKey)
		switch {
		case errors.Is(err, files.ErrNotFound) && isItsRelay:
			forget(ctx, o.Console, code)
			return fmt.Errorf("the relay at %s no longer has the file, so its link had already stopped working", o.Address)
		case errors.Is(err, files.ErrNotFound):
			return fmt.Errorf("the relay at %s has no file with this code: it has expired, or the code or --relay is wrong", o.Address)
		case err != nil:
			return err
		}
		if sent != nil {
			forget(ctx, o.Console, code)
		}
		report(o, "revoked", "the file is erased, and its link no longer works", -1)
		return nil
	})
}
