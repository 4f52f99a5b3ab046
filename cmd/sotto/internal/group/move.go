package group

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// farewellWait is how long the owner tries to leave word at the former relay, which is often gone.
const farewellWait = 5 * time.Second

// Move moves a group to the relay of target, if the user owns it. Anybody else only follows it there.
func Move(ctx context.Context, o *Options, target *account.Account) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	var former record
	if s.record != nil {
		former = *s.record
	}
	s.account, s.isMoving = target, true
	hasMoved := false
	err = s.run(ctx, func(ctx context.Context, s *session) error {
		isOwner := s.group.Owner() == s.client.Key()
		log, err := s.open(ctx)
		if errors.Is(err, client.ErrGroupElsewhere) && isOwner {
			hasMoved = true
			log, err = s.moveHere(ctx)
		}
		if errors.Is(err, client.ErrGroupElsewhere) {
			return fmt.Errorf("the group is not at %s; its owner must run sotto group move first", s.account.Address)
		}
		if err == nil {
			err = s.rememberRelay()
		}
		if err == nil && (hasMoved || s.record.As != "") {
			err = s.introduce(ctx, log)
		}
		if err != nil {
			return err
		}
		return s.printGroup(s.record, "moved", "")
	})
	if err != nil || !hasMoved {
		return err
	}
	o.Console.Warnf("earlier messages, files and invitation links have not moved")
	status := target.Status()
	if former.Relay != "" && !target.IsAt(former.Relay) && o.leaveWord(ctx, &former, target.Address, status.RelayKey) == nil {
		o.Console.Warnf("members and jobs find the new URL at %s, so keep that running until each has connected, "+
			"and change SOTTO_RELAY in jobs", former.Relay)
		return nil
	}
	o.Console.Warnf("the new URL could not be left at the former relay, so members and your other devices must run "+
		"sotto group move %s %s, and jobs need it in SOTTO_RELAY", s.record.Group, console.ShellWord(target.Address))
	return nil
}

func (s *session) moveHere(ctx context.Context) (*history.Log, error) {
	err := s.group.Move(ctx)
	if err == nil {
		err = eraseForward(ctx, s.group)
	}
	if err != nil {
		return nil, err
	}
	return s.open(ctx)
}

// leaveWord names a group's new relay at its former one, for programs and in the chat. Its client has no state, since that knows
// of the move.
func (o *Options) leaveWord(ctx context.Context, former *record, relay string, key crypto.PublicKey) error {
	a, err := o.Account(former.Relay, former.RelayKey)
	if err == nil && o.IsForOneRelay { // the credentials are for the new relay
		a.Remote, err = account.ParseRemote("the former relay", former.Relay, "")
	}
	if err != nil {
		return err
	}
	a.RelayKey, a.NoState, a.NoNewRelays = &former.RelayKey, true, true
	ctx, cancel := context.WithTimeout(ctx, farewellWait)
	defer cancel()
	return a.RunWithTimeout(ctx, farewellWait, false, func(ctx context.Context, c *client.Client) error {
		g := c.Group(former.owner, former.id)
		err := (&forward{forwardVersion, relay, key}).leaveIn(ctx, g)
		if err != nil {
			return err
		}
		log, err := history.Open(ctx, g, chatLog, nil)
		if err != nil {
			return err
		}
		return log.Append(ctx, (&session{record: former}).encode(movedText+relay, nil))
	})
}

// rememberRelay makes later commands connect to the session's relay, at which the group has been found.
func (s *session) rememberRelay() (err error) {
	if s.record.Version != 0 {
		s.record, err = s.shelf.add(s.account, s.record.owner, s.record.id, naming{})
	}
	return err
}

// explainElsewhere is the error for a group that is not at the session's relay.
func (s *session) explainElsewhere() error {
	name := console.ShellWord(s.Group)
	if s.Group == "" {
		name = "GROUP"
	}
	return fmt.Errorf("the group is at another relay than %s, or that has a new key; connect to the right one with --relay. "+
		"If that is gone, the owner and then the members must run sotto group move %s %s",
		s.account.Address, name, console.ShellWord(s.account.Address))
}

// withMoveHint adds advice to an error, if the relay in the group's record has not been reached.
func (s *session) withMoveHint(err error) error {
	status := s.account.Status()
	if err == nil || s.record == nil || s.isMoving || status.Logins > 0 || status.Lost == nil ||
		account.IsRefusedLogin(err) || errors.Is(err, console.ErrInterrupted) || !s.account.IsAt(s.record.Relay) {
		return err
	}
	return fmt.Errorf("%w (if the group has a new relay, run sotto group move %[2]s URL; "+
		"if it is gone for good, sotto group leave %[2]s --forget)", err, s.name())
}
