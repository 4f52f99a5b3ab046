package group

import (
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// Move moves a group to the relay of target, if the user owns it. Anybody else only follows it there.
func Move(ctx context.Context, o *Options, target *account.Account) error {
	s, err := o.newSession()
	if err != nil {
		return err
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
	err = s.leaveWord(ctx)
	if err != nil {
		o.Console.Warnf("the new URL was not left at a former relay: %v", err)
		o.Console.Warnf("members and your other devices must run sotto group move %s %s",
			s.record.Group, console.ShellWord(target.Address))
	} else {
		o.Console.Warnf("members and jobs find the new URL at %s, so keep that running for a while; "+
			"browsers and earlier releases of sotto do not follow, and go on posting there", s.record.Former.Relay)
	}
	o.Console.Warnf("give jobs SOTTO_RELAY=%s and SOTTO_RELAY_KEY=%v", console.ShellWord(target.Address), s.record.RelayKey)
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

// leaveWord names the session's relay at the group's former one, for programs and in the chat.
func (s *session) leaveWord(ctx context.Context) error {
	if s.record.Former == nil {
		return errors.New("this device has no earlier URL for the group")
	}
	return s.visit(ctx, *s.record.Former, func(ctx context.Context, v *session) error {
		err := (&forward{forwardVersion, place{s.record.Relay, s.record.RelayKey}}).leaveIn(ctx, v.group)
		if err != nil {
			return err
		}
		log, err := history.Open(ctx, v.group, chat.LogName, nil)
		if err != nil {
			return err
		}
		return log.Append(ctx, v.encode(movedText+s.record.Relay, nil))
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
