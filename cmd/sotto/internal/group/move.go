package group

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// farewellWait is how long the owner tries to leave word at the former relay, which is often gone.
const farewellWait = 5 * time.Second

// Move moves a group to the relay of target, if the user owns it. Anybody else only follows it there. If mayUseFormer is
// false, the command's credentials must not be shown to the former relay.
func Move(ctx context.Context, o *Options, target *account.Account, mayUseFormer bool) error {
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
	command := "sotto group move GROUP " + console.ShellWord(target.Address)
	o.Console.Warnf("members and your other devices must run %s, and jobs need the new URL; "+
		"earlier messages, files and invitation links have not moved", command)
	if mayUseFormer && former.Relay != "" && !target.IsAt(former.Relay) {
		err = o.leaveWord(ctx, &former, "This group has moved to another relay. To follow it, run: "+command)
		if err == nil {
			o.Console.Warnf("the chat at %s now says so too", former.Relay)
		}
	}
	return nil
}

func (s *session) moveHere(ctx context.Context) (*history.Log, error) {
	err := s.group.Move(ctx)
	if err != nil {
		return nil, err
	}
	return s.open(ctx)
}

// leaveWord posts a text at a group's former relay. Its client has no state, since that knows of the move.
func (o *Options) leaveWord(ctx context.Context, former *record, text string) error {
	a, err := o.Account(former.Relay, former.RelayKey)
	if err != nil {
		return err
	}
	a.NoState, a.NoNewRelays = true, true
	ctx, cancel := context.WithTimeout(ctx, farewellWait)
	defer cancel()
	return a.RunWithTimeout(ctx, farewellWait, false, func(ctx context.Context, c *client.Client) error {
		log, err := history.Open(ctx, c.Group(former.owner, former.id), chatLog, nil)
		if err != nil {
			return err
		}
		return log.Append(ctx, (&session{record: former}).encode(text, nil))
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
