// Package group implements sotto group, post and read.
//
// Each command has one client and one login, which neither ends recv nor is ended by it. If the identity has no other
// primary session, it also handles the letters about groups; see letters.go.
package group

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/forward"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

const keyIsMissing = "the group's key has not arrived; try again while another member is online"

const mayBeElsewhere = "the group may be at another relay, whose URL you can give with --relay"

// A relay gives the same answer for a roster that has expired as for one that does not list the user.
const mayHaveExpired = "A relay may forget an unused group and its name if its operator erases them or has set log-ttl, " +
	"or if it runs with --memory. To restore the group, whoever last changed its members (normally the owner) " +
	"should connect first, with sotto group list on the device that made the change; " +
	"until then, an outdated device can bring back removed members"

// Options holds the arguments that all commands of this package have.
type Options struct {
	// Account returns a new account at a group's relay or, if relay is empty, at the user's own.
	Account func(relay string, key crypto.PublicKey) (*account.Account, error)

	// OtherAccount is like Account, but ignores the relay and the credentials of the command line.
	OtherAccount func(relay string, key crypto.PublicKey) (*account.Account, error)

	Console *console.Console
	Book    *account.Book
	Group   string // a name or an OWNER/ID; empty if the command takes none
	As      string // the user's name in the group; empty for the remembered one
	JSON    bool
	Timeout time.Duration

	UsualRelay string // the URL that commands use without --relay

	IsForOneRelay bool // the command line names a relay or has credentials, which no other relay may get

	isForMove  bool        // the command is sotto group move
	isPrinting atomic.Bool // a slow reader of the output does not count against --timeout
}

// A session is one run of a command.
type session struct {
	*Options
	shelf    *shelf
	relay    string // see Options.Account
	relayKey crypto.PublicKey
	record   *record // of Options.Group
	damage   error   // of a record that cannot be read, and may be that one

	endsLinks bool // it leaves requests to join at the relay, or it would first admit those whom it is meant to keep out
	isEndless bool // it runs until it is interrupted
	isListing bool // it reports strangers' invitations

	takesUnnamed bool // Options.Group may be the OWNER/ID of a group without a record
	isAboutChat  bool // it only posts or reads, and opening the chat brings the group up to date
	mayLackState bool // it also works where nothing can be written

	left     forward.Trail          // from which the command has followed the group, in order
	recorded int                    // how many of those the record has
	prepare  func(*account.Account) // if not nil, it is called before each login

	account *account.Account
	client  *client.Client
	group   *client.Group // of record
	chat    *chat.Chat    // of group, once it is open

}

// A task is what a command does once it has logged in.
type task func(context.Context, *session) error

func (o *Options) newSession() (s *session, err error) {
	own, err := o.Account("", crypto.PublicKey{})
	if err != nil {
		return nil, err
	}
	s = &session{Options: o, shelf: shelfOf(own)}
	if o.Group == "" {
		return s, nil
	}
	if s.record, err = s.shelf.find(o.Group); s.record != nil {
		s.relay, s.relayKey = s.record.Relay, s.record.RelayKey
	}
	if errors.Is(err, errDamagedRecord) { // runHere decides
		s.damage = err
		return s, nil
	}
	return s, err
}

// run calls do in a new session.
func (o *Options) run(ctx context.Context, do task) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	return s.run(ctx, do)
}

// runUnnamed is run for a command that also takes the OWNER/ID of a group that the user has not joined.
func (o *Options) runUnnamed(ctx context.Context, do task) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.takesUnnamed = true
	return s.run(ctx, do)
}

func (s *session) hasState() bool { return s.account.StateDir != "" }

// findAccount sets the account at the session's relay.
func (s *session) findAccount() (err error) {
	s.account, err = s.Account(s.relay, s.relayKey)
	if err == nil && s.record != nil {
		err = s.checkFormerMove(s.record, s.account)
	}
	if err == nil && s.record != nil && s.account.KeySource == account.KeyInLink {
		s.account.KeySource = account.KeyOfGroup
	}
	if err == nil && len(s.left) > 0 {
		s.account.RelayKey = &s.relayKey
	}
	return err
}

// checkFormerMove returns an error if an earlier command has followed the group to a new relay, and the command line
// names another relay or has credentials for one. Otherwise a script that was written for the former relay would send
// its credentials to the new one.
func (o *Options) checkFormerMove(r *record, a *account.Account) error {
	if !o.IsForOneRelay || r.Former == nil {
		return nil
	}
	chosen, err := o.Account("", crypto.PublicKey{})
	if err != nil || chosen.IsAt(a.Address) {
		return err
	}
	return nameNewRelay(r.Relay)
}

func nameNewRelay(url string) error {
	return fmt.Errorf("the group has moved to %s; use that relay, with --relay %[1]s", console.ShellWord(url))
}

var errReader = errors.New("only the owner and the admins can write in this group, and you are a reader; " +
	"the owner can change that with sotto group promote")

// errNeedsLetters makes run start again with a client that handles all letters and invitations.
var errNeedsLetters = errors.New("the group's key may be waiting at the relay")

// run logs in, and calls do. If the group turns out to have moved, it does so again at the new relay.
func (s *session) run(ctx context.Context, do task) error {
	for {
		err := s.runHere(ctx, do)
		if errors.Is(err, errNeedsLetters) {
			s.isAboutChat = false
			s.endsLinks = false
			s.account = nil
			continue
		}
		if len(s.left) > 0 && account.IsRefusedLogin(err) {
			return fmt.Errorf("the group's new relay does not let you in; run sotto use %s --token TOKEN --save-token, "+
				"or give this command --relay %[1]s and --token. A guest asks for a new link", console.ShellWord(s.relay))
		}
		moved, ok := errors.AsType[*client.MovedError](err)
		if !ok {
			return err
		}
		if s.IsForOneRelay || len(s.left) == forward.MaxMoves {
			return nameNewRelay(moved.URL)
		}
		s.Console.Warnf("the group has moved to %s", moved.URL)
		s.left = append(s.left, s.here())
		s.relay, s.relayKey, s.account = moved.URL, moved.RelayKey, nil
	}
}

func (s *session) runHere(ctx context.Context, do task) (err error) {
	if s.damage != nil && !s.mayLackState {
		return s.damage
	}
	if s.damage != nil && len(s.left) == 0 {
		s.Console.Warnf("warning: looking for the group at your own relay, because %v", s.damage)
	}
	if s.account == nil {
		if err = s.findAccount(); err != nil {
			return err
		}
	}
	s.account.KeepState, s.account.MayLackState = true, s.mayLackState
	s.configure()
	s.account.Watchdog.IsPaused = s.isPrinting.Load
	if s.prepare != nil {
		s.prepare(s.account)
	}
	defer func() { err = s.withMoveHint(err) }()
	work := func(ctx context.Context, c *client.Client) error {
		s.client, s.shelf.isReadOnly = c, !s.hasState() || s.damage != nil
		return s.explain(ctx, s.work(ctx, do))
	}
	if s.isEndless {
		return s.account.RunUntilInterrupted(ctx, work)
	}
	return s.account.RunWithTimeout(ctx, s.Timeout, false, work)
}

// work handles the waiting letters, and calls do. That need not wait for them if it only uses the chat of a group that
// the user is in.
func (s *session) work(ctx context.Context, do task) error {
	err := s.findAlias(ctx)
	if err != nil {
		return err
	}
	findAndDo := func() error {
		err := s.findGroup(ctx)
		if err == nil && s.damage != nil && !s.shelf.isDamaged(s.record.Group) {
			return s.damage // the name may have meant a group at another relay
		}
		if err == nil {
			err = do(ctx, s)
		}
		if err == nil {
			s.rememberTitle()
			s.storeAliases(ctx)
		}
		return err
	}
	if s.isAboutChat && s.isMember(ctx) {
		return s.handleMeanwhile(ctx, findAndDo)
	}
	err = s.handleWaiting(ctx)
	if err != nil {
		return err
	}
	if s.needsLetters() {
		return errNeedsLetters
	}
	s.awaitKeys(ctx)
	s.account.Watchdog.Reset()
	err = findAndDo()
	if err == nil {
		_ = s.client.SyncGroups(ctx) // what is left, the next command sends
	}
	return err
}

// isMember reports whether the user is in the command's group, as far as this device knows. Somebody who has asked to join
// again may still have the key of an earlier membership.
func (s *session) isMember(ctx context.Context) bool {
	if s.record == nil || s.client.Group(s.record.owner, s.record.id).Err() != nil {
		return false
	}
	join, _ := s.pendingJoin(ctx, s.record) // open reports the error
	return join == nil
}

// open opens the group's chat, after comparing its members with the relay's list. It fails if the group has left that relay.
func (s *session) open(ctx context.Context) error {
	join, err := s.pendingJoin(ctx, s.record)
	switch {
	case err != nil:
		return err
	case join != nil:
		return whyNotJoined(join)
	case errors.Is(s.group.Err(), client.ErrRemoved):
		return client.ErrRemoved
	case s.record.Version == 0 && lacksKey(s.group):
		return errors.New(keyIsMissing)
	}
	err = s.openUnlessMoved(ctx)
	if errors.Is(err, client.ErrGroupElsewhere) && !hasMoved(err) && !s.isForMove {
		// The client knows that the group has left, and so cannot read the forward itself.
		found := s.visit(ctx, s.here(), visitWait, func(ctx context.Context, v *session) error { return v.openUnlessMoved(ctx) })
		if hasMoved(found) {
			return found
		}
	}
	s.account.Watchdog.Reset()
	status := s.account.Status()
	if err == nil && status.Lost == nil && status.RelayKey != s.record.RelayKey { // the group has moved here
		err = s.rememberRelay()
	}
	return err
}

// openUnlessMoved looks for a forward beside opening the chat, so that this costs no further round trip.
func (s *session) openUnlessMoved(ctx context.Context) error {
	forwarded, stop := inBackground(ctx, s.forwards().Check)
	defer stop()
	err := s.openChat(ctx)
	if err != nil {
		return err
	}
	if err := s.group.Err(); hasMoved(err) {
		return err
	}
	err = <-forwarded
	if err == nil || hasMoved(err) || ctx.Err() != nil {
		return err
	}
	// A member may have caused the error, and must not be able to stop the command.
	s.Console.Warnf("could not find out whether the group has moved: %s", withoutPackage(err))
	return nil
}

func (s *session) openChat(ctx context.Context) (err error) {
	s.chat, err = chat.Open(ctx, s.client, s.group, &chat.Options{Name: s.record.As, KnownTitle: s.record.title(), Lazy: true})
	return err
}

// inBackground calls do on another goroutine. stop cancels it, and waits until it has returned.
func inBackground(ctx context.Context, do func(context.Context) error) (result <-chan error, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() { done <- do(ctx) })
	return done, func() {
		cancel()
		running.Wait()
	}
}

func (s *session) pendingJoin(ctx context.Context, r *record) (*client.PendingJoin, error) {
	joins, err := s.client.PendingJoins(ctx)
	for _, j := range joins {
		if j.Link.Owner == r.owner && j.Link.Group == r.id {
			return j, err
		}
	}
	return nil, err
}

func (s *session) name() string { return console.ShellWord(s.record.Name) }

// explain says what err means for the user. The client's errors name remedies for programmers.
func (s *session) explain(ctx context.Context, err error) error {
	switch {
	case err == nil, errors.Is(err, console.ErrIncomplete), hasMoved(err), err == errNeedsLetters:
		return err
	case errors.Is(err, client.ErrRemoved) && errors.Is(err, client.ErrOutcomeUnknown):
		return errors.New("you are no longer a member of this group, " +
			"and it is unknown whether the command took effect before that; ask a member")
	case errors.Is(err, client.ErrRemoved):
		return errors.New("you are no longer a member of this group, because you were removed or have left it on another device; " +
			"ask for a new invitation, or forget the group with sotto group leave")
	case errors.Is(err, client.ErrGroupElsewhere):
		return s.explainElsewhere()
	case errors.Is(err, client.ErrReadOnly) && errors.Is(err, client.ErrOutcomeUnknown):
		return errors.New("you have become a reader of this group, " +
			"and it is unknown whether the message was posted before that; check with sotto read")
	case errors.Is(err, client.ErrReadOnly):
		return errReader
	case errors.Is(err, client.ErrNotOwner) && s.group != nil && roleOf(s.group, s.client.Key()) == "admin":
		return errors.New("only the group's owner can do that; sotto group members shows who that is")
	case errors.Is(err, client.ErrNotOwner):
		return errors.New("only the group's owner and admins can do that; sotto group members shows who they are")
	case errors.Is(err, client.ErrNoGroupKey):
		return fmt.Errorf("the relay at %s does not list you in this group: you may have been removed while you were away, "+
			"and need a new invitation, or the relay has forgotten the group. %s. Otherwise %s",
			s.account.Address, mayHaveExpired, mayBeElsewhere)
	}
	err = s.account.Explain(ctx, err)
	if account.TimedOut(ctx) && s.group != nil && s.chat == nil && s.account.Status().Lost == nil {
		err = fmt.Errorf("%w; this also happens if the relay does not list you in the group, as after a removal. %s",
			err, mayHaveExpired)
	}
	if text := withoutPackage(err); text != err.Error() {
		return errors.New(text)
	}
	return err
}

// libraryAdvice matches the end of a relay's reason, which names the settings of the library after those of the program.
var libraryAdvice = regexp.MustCompile(`,? or (set )?(node|brep|relay)\.[A-Z][^"]*`)

// withoutPackage returns the text of err without what only programmers need.
func withoutPackage(err error) string {
	text := libraryAdvice.ReplaceAllString(err.Error(), "")
	for _, prefix := range []string{"client: ", "history: ", "files: ", "chat: "} {
		text = strings.TrimPrefix(text, prefix)
	}
	return text
}

// print writes a result: value with --json, and otherwise a line, whose arguments may be untrusted.
func (o *Options) print(value any, format string, args ...any) error {
	o.isPrinting.Store(true)
	defer o.isPrinting.Store(false)
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, value)
	}
	_, err := fmt.Fprintln(o.Console.Stdout, console.Printable(fmt.Sprintf(format, args...)))
	return err
}

// who names a user by its contact, or else by its address and the name that it has chosen.
func who(book *account.Book, key crypto.PublicKey, name string) string {
	c := book.ByKey(key)
	name, isSimplified := cleanLabel(name)
	if c.Name != "" || name == "" {
		return c.Short()
	}
	if isSimplified {
		return fmt.Sprintf(`%s "%s" [name simplified]`, c.Short(), name)
	}
	return fmt.Sprintf(`%s "%s"`, c.Short(), name)
}
