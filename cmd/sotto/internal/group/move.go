package group

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/forward"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client"
)

const visitWait = 5 * time.Second // without progress at a former relay, which is often gone

func (s *session) here() forward.Place {
	return forward.Place{Relay: s.account.Address, RelayKey: s.account.Status().RelayKey}
}

func (s *session) forwards() forward.Feed {
	return forward.Feed{Client: s.client, Group: s.group, RelayKey: s.account.Status().RelayKey}
}

func hasMoved(err error) bool { return errors.As(err, new(*client.MovedError)) }

// Move moves a group to the relay of target, if the user owns it. Anybody else only follows it there.
func Move(ctx context.Context, o *Options, target *account.Account) error {
	present, err := (&Options{
		Account: o.OtherAccount, OtherAccount: o.OtherAccount,
		Console: o.Console, Book: o.Book, Group: o.Group, Timeout: o.Timeout, isForMove: true,
	}).newSession()
	if err != nil {
		return err
	}
	// Opening the chat at the group's present relay brings the members up to date. Otherwise the move would undo removals.
	patience := o.Timeout
	hasGuests := false
	err = present.run(ctx, func(ctx context.Context, s *session) error {
		hasGuests = s.admitsGuests(ctx)
		err := s.open(ctx)
		if err == nil {
			_, err = s.chat.Latest(ctx, namesWindow) // another device may have renamed the group
		}
		return err
	})
	if err != nil { // announce tries that relay once more, and its failure is reported
		patience = visitWait
	}
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.account = target
	s.isForMove = true
	return s.runHere(ctx, func(ctx context.Context, s *session) error {
		before := s.record.place()
		if len(present.left) > 0 && present.relayKey != before.RelayKey { // it has moved to a relay that could not be used
			before = forward.Place{Relay: present.relay, RelayKey: present.relayKey}
			s.left = present.left.Then(before)
		}
		isMoving := s.group.Owner() == s.client.Key() && before.RelayKey != s.here().RelayKey
		if isMoving && (hasGuests || s.admitsGuests(ctx)) {
			s.Console.Warnf("guests do not move with the group, so a private relay locks them out; " +
				"each will need a new link")
		}
		return s.moveFrom(ctx, before, patience)
	})
}

func (s *session) admitsGuests(ctx context.Context) bool {
	caps, err := s.client.Capabilities(ctx)
	return err == nil && slices.Contains(caps.Features, passwire.GuestsFeature)
}

// moveFrom is the part of Move that runs at the new relay.
func (s *session) moveFrom(ctx context.Context, before forward.Place, patience time.Duration) error {
	isOwner := s.group.Owner() == s.client.Key()
	err := s.open(ctx)
	if errors.Is(err, client.ErrGroupElsewhere) {
		if !isOwner {
			return fmt.Errorf("the group is not at %s; its owner must run sotto group move first", s.account.Address)
		}
		s.Console.Warnf("moving the group; if this does not finish, run it again, or the members stay at the former relay")
		err = s.moveHere(ctx, before)
	}
	if err == nil {
		err = s.rememberRelay()
	}
	if err == nil && (isOwner || s.record.As != "") {
		err = s.chat.Introduce(ctx)
	}
	switch {
	case err != nil:
		return err
	case !isOwner:
	case before.RelayKey != s.record.RelayKey:
		err = s.finishMove(ctx, before, patience)
	case !s.account.IsAt(before.Relay) && s.record.Former != nil: // the former relay names the earlier address
		err = s.finishMove(ctx, *s.record.Former, patience)
		s.Console.Warnf("if they have already followed to %s, %s", before.Relay, s.howToFollow())
	case !s.account.IsAt(before.Relay):
		s.Console.Warnf("this is another address of the same relay, so %s", s.howToFollow())
		return s.printGroup(s.record, "moved", "only on this device")
	case s.record.Former != nil: // an earlier run may not have got that far
		err = s.finishMove(ctx, *s.record.Former, patience)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	return s.printGroup(s.record, "moved", "")
}

func (s *session) moveHere(ctx context.Context, from forward.Place) error {
	trail := s.record.trail().Then(s.left...).Then(from)
	err := s.group.Move(ctx)
	if err == nil {
		err = s.forwards().Erase(ctx)
	}
	if err == nil {
		err = s.open(ctx)
	}
	for _, away := range trail.Since(s.here()) {
		if err == nil && trail.Has(s.here()) {
			err = s.forwards().WriteReturn(ctx, s.chat, away)
		}
	}
	return err
}

// finishMove announces the move. It fails if members can use the former relay, and that could have sent them on but does not.
func (s *session) finishMove(ctx context.Context, former forward.Place, patience time.Duration) error {
	wasReached, err := s.announce(ctx, former, patience)
	s.advise(err)
	if err == nil || !wasReached || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return fmt.Errorf("the group is at the new relay, but members may go on posting at the former one; "+
		"run sotto group move %s %s again", s.name(), console.ShellWord(s.record.Relay))
}

// advise says what is left for the owner to do, given the result of announce.
func (s *session) advise(err error) {
	s.Console.Warnf("the former relay's messages, files and invitation links have not moved")
	if s.account.HasToken() {
		s.Console.Warnf("you and other members with a token must save one for the new relay: "+
			"sotto use %s --token TOKEN --save-token", console.ShellWord(s.record.Relay))
		s.Console.Warnf("then make a link for any guest with sotto group invite %s --wait", s.name())
	}
	s.Console.Warnf("give jobs SOTTO_RELAY=%s and SOTTO_RELAY_KEY=%v, any token for that relay, and %s as the group",
		console.ShellWord(s.record.Relay), s.record.RelayKey, s.record.Group)
	if err == nil {
		s.Console.Warnf("the former relay now refuses posts and names the new one, so keep it running for a while")
		return
	}
	s.Console.Warnf("the move is not recorded at the former relay: %v", err)
	s.Console.Warnf("run this command again if that relay becomes available; otherwise %s", s.howToFollow())
	s.Console.Warnf("removals at the former relay may be lost; check these members, and use sotto group remove %s WHO", s.name())
	for _, key := range s.group.Members() {
		s.Console.Warnf("%s: %s", who(s.Book, key, ""), roleOf(s.group, key))
	}
}

// announce stores the forward and the signed move at the former relay, unless they are there already.
func (s *session) announce(ctx context.Context, former forward.Place, patience time.Duration) (wasReached bool, err error) {
	if s.account.IsAt(former.Relay) {
		return false, errors.New("it has been replaced by one with a new key")
	}
	err = s.visit(ctx, former, patience, func(ctx context.Context, v *session) error {
		wasReached = true
		if !hasMoved(v.group.Err()) && !hasMoved(v.forwards().Check(ctx)) {
			err := v.forwards().Write(ctx, v.chat, s.here())
			if err != nil { // the signed move needs no room in a log
				s.Console.Warnf("the chat at the former relay does not mention the move: %s", withoutPackage(err))
			}
		}
		removed, err := s.group.AnnounceMove(ctx, v.client, s.record.Relay)
		for _, key := range removed {
			s.Console.Warnf("removed %s, as was done at the former relay", who(s.Book, key, ""))
		}
		return err
	})
	return wasReached, err
}

func (s *session) howToFollow() string {
	return fmt.Sprintf("members and your other devices must run sotto group move %s %s",
		s.record.Group, console.ShellWord(s.record.Relay))
}

// visit calls do in another session, which has opened the chat at a relay that the group has left. Its client does without the
// state directory, which may already know of the move.
func (s *session) visit(ctx context.Context, at forward.Place, timeout time.Duration, do task) error {
	accountAt := s.OtherAccount
	if s.account.IsAt(at.Relay) {
		accountAt = s.Account
	}
	a, err := accountAt(at.Relay, at.RelayKey)
	if err != nil {
		return err
	}
	a.RelayKey, a.NoState, a.NoNewRelays = &at.RelayKey, true, true
	a.Watchdog.IsPaused = s.isPrinting.Load
	v := &session{Options: s.Options, shelf: s.shelf, record: s.record, account: a}
	s.account.Watchdog.Allow(math.MaxInt64) // the other session has its own
	defer s.account.Watchdog.Reset()
	return a.RunWithTimeout(ctx, min(s.Timeout, timeout), false, func(ctx context.Context, c *client.Client) error {
		v.client, v.group = c, c.Group(s.record.owner, s.record.id)
		err := v.openChat(ctx)
		if err == nil {
			err = do(ctx, v)
		}
		if errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		return v.explain(ctx, err)
	})
}

// rememberRelay makes later commands connect to the session's relay, at which the group has been found.
func (s *session) rememberRelay() (err error) {
	if s.record.Version != 0 {
		s.record, err = s.shelf.add(s.account, s.record.owner, s.record.id, naming{}, s.left[s.recorded:]...)
		s.recorded = len(s.left)
	}
	return err
}

// explainElsewhere is the error for a group that is not at the session's relay.
func (s *session) explainElsewhere() error {
	name := console.ShellWord(s.Group)
	if s.Group == "" {
		name = "GROUP"
	}
	return fmt.Errorf("the group is at another relay than %s, that has a new key, or you were removed after a move; "+
		"connect to the right one with --relay. If that is gone, the owner and then the members must run sotto group move %s %s",
		s.account.Address, name, console.ShellWord(s.account.Address))
}

// withMoveHint adds advice to an error, if the relay in the group's record has not been reached.
func (s *session) withMoveHint(err error) error {
	status := s.account.Status()
	if err == nil || s.record == nil || s.isForMove || status.Logins > 0 || status.Lost == nil ||
		account.IsRefusedLogin(err) || errors.Is(err, console.ErrInterrupted) || !s.account.IsAt(s.record.Relay) {
		return err
	}
	return fmt.Errorf("%w (if the group has a new relay, run sotto group move %[2]s URL; "+
		"if it is gone for good, sotto group leave %[2]s --forget)", err, s.name())
}
