// Package group implements sotto group, post and read.
//
// Each command works in a secondary session, so that recv neither ends it nor is ended by it. Such a session gets
// no letters. If the identity has no other, a short primary session therefore handles those about groups; see keeper.go.
package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const keyIsMissing = "the group's key has not arrived; try again while another member is online"

// titleWait is how long to look for the title of a group that is new here.
const titleWait = 5 * time.Second

// Options holds the arguments that all commands of this package have.
type Options struct {
	// Account returns a new account at a group's relay or, if relay is empty, at the user's own.
	Account func(relay string, key crypto.PublicKey) (*account.Account, error)

	Console  *console.Console
	Identity string // a file; empty for the default
	Book     *account.Book
	Group    string // a name or an OWNER/ID; empty if the command takes none
	As       string // the user's name in the group; empty for the remembered one
	JSON     bool
	Timeout  time.Duration
}

// A session is one run of a command.
type session struct {
	*Options
	shelf    shelf
	relay    string // see Options.Account
	relayKey crypto.PublicKey
	record   *record // of Options.Group

	staysOpen bool // it may run for long, and handles letters meanwhile
	isEndless bool // it runs until it is interrupted
	isListing bool // it reports strangers' invitations

	takesUnnamed bool // Options.Group may be the OWNER/ID of a group without a record
	needsOnlyKey bool // its state may be outdated, since opening the chat compares that with the roster at the relay

	account *account.Account
	client  *client.Client
	group   *client.Group // of record
}

func (o *Options) newSession() (s *session, err error) {
	s = &session{Options: o}
	if s.shelf, err = shelfOf(&account.Account{Console: o.Console, IdentityFile: o.Identity}); err != nil || o.Group == "" {
		return s, err
	}
	if s.record, err = s.shelf.find(o.Group); s.record != nil {
		s.relay, s.relayKey = s.record.Relay, s.record.RelayKey
	}
	return s, err
}

// run calls do in a new session.
func (o *Options) run(ctx context.Context, do func(context.Context, *session) error) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	return s.run(ctx, do)
}

// runUnnamed is run for a command that also takes the OWNER/ID of a group that the user has not joined.
func (o *Options) runUnnamed(ctx context.Context, do func(context.Context, *session) error) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.takesUnnamed = true
	return s.run(ctx, do)
}

func (s *session) newAccount() (*account.Account, error) {
	a, err := s.Account(s.relay, s.relayKey)
	if err == nil {
		a.KeepState = true
	}
	return a, err
}

// run handles the waiting letters, and then calls do with a client that starts from the resulting state. If do
// needs only the group's key and the first client has one, that saves a login.
func (s *session) run(ctx context.Context, do func(context.Context, *session) error) (err error) {
	if s.account, err = s.newAccount(); err != nil {
		return err
	}
	work := func(ctx context.Context, c *client.Client) error {
		s.client = c
		if s.staysOpen {
			var keeping sync.WaitGroup
			defer keeping.Wait()
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			keeping.Go(func() { s.keepHandling(ctx) })
		}
		err := s.findGroup(ctx)
		if err == nil {
			err = do(ctx, s)
		}
		if err == nil {
			_ = c.SyncGroups(ctx) // what is left, the next command sends
		}
		return s.explain(ctx, err)
	}
	isDone := false
	err = s.account.RunWithTimeout(ctx, s.Timeout, false, func(limited context.Context, c *client.Client) error {
		s.handleWaiting(ctx, limited, s.account, c)
		if isDone = s.needsOnlyKey && s.record != nil && limited.Err() == nil && c.Group(s.record.owner, s.record.id).Err() == nil; !isDone {
			return nil
		}
		s.account.Watchdog.Reset()
		return work(limited, c)
	})
	if isDone || err != nil && !s.isEndless {
		return err
	}
	hasWarned := s.account.Status().Logins > 0
	if s.account, err = s.newAccount(); err != nil {
		return err
	}
	if s.account.IsHelper = hasWarned; s.isEndless {
		return s.account.RunUntilInterrupted(ctx, work)
	}
	return s.account.RunWithTimeout(ctx, s.Timeout, false, work)
}

func (s *session) findGroup(ctx context.Context) (err error) {
	if s.Group == "" {
		return nil
	}
	if s.record == nil {
		if err = s.recordNewGroups(ctx); err == nil {
			s.record, err = s.shelf.find(s.Group)
		}
	}
	if owner, id, invalid := client.ParseGroupName(s.Group); s.record == nil && invalid == nil {
		if s.takesUnnamed || lacksKey(s.client.Group(owner, id)) {
			s.record = s.unnamed(owner, id)
		}
	}
	if s.record == nil {
		return cmp.Or(err, s.noGroup())
	}
	s.group = s.client.Group(s.record.owner, s.record.id)
	if s.As != "" && s.As != s.record.As && s.record.Version != 0 {
		s.record, err = s.shelf.add(s.account, s.record.owner, s.record.id, "", s.As)
	}
	return err
}

// unnamed returns a record that is not stored, for a group at the session's relay.
func (s *session) unnamed(owner crypto.PublicKey, id crypto.GroupID) *record {
	name := fullName(owner, id)
	return &record{Group: name, Name: name, Relay: s.account.Address, owner: owner, id: id}
}

func (o *Options) noGroup() error {
	return fmt.Errorf("you have no group %q; sotto group list shows yours, and sotto group create or join adds one", o.Group)
}

// recordNewGroups names the groups that the identity has joined by an invitation, or has on another machine.
func (s *session) recordNewGroups(ctx context.Context) error {
	for _, g := range s.client.Groups() {
		if r, err := s.shelf.find(g.String()); r != nil || err != nil || lacksKey(g) {
			continue
		}
		s.account.Watchdog.Reset()
		brief, cancel := context.WithTimeout(ctx, titleWait)
		title, err := titleOf(brief, g)
		cancel()
		if err != nil { // it is at another relay, or has no chat
			continue
		}
		if _, err := s.shelf.add(s.account, g.Owner(), g.ID(), title, ""); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// open returns the group's chat, after comparing its members with the relay's list.
func (s *session) open(ctx context.Context) (*history.Log, error) {
	if join, err := s.pendingJoin(ctx, s.record); err != nil {
		return nil, err
	} else if join != nil {
		return nil, cmp.Or(join.Err, fmt.Errorf("your request to join %s has no answer yet; the link's maker must come online, or approve it", s.name()))
	}
	if errors.Is(s.group.Err(), client.ErrRemoved) {
		return nil, client.ErrRemoved
	}
	if s.record.Version == 0 && lacksKey(s.group) {
		return nil, errors.New(keyIsMissing)
	}
	return history.Open(ctx, s.group, chatLog, nil)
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
	case err == nil, errors.Is(err, console.ErrIncomplete):
		return err
	case errors.Is(err, client.ErrRemoved):
		return errors.New("you are no longer a member of this group; ask for a new invitation, or forget the group with sotto group leave")
	case errors.Is(err, client.ErrNotOwner):
		return errors.New("only the group's owner and admins can do that; sotto group members shows who they are")
	case errors.Is(err, client.ErrNoGroupKey):
		return errors.New("the relay does not list you in this group, or its key has not arrived; try again when the owner has been online, or ask for a new invitation")
	}
	err = s.account.Explain(ctx, err)
	if text := withoutPackage(err); text != err.Error() {
		return errors.New(text)
	}
	return err
}

func withoutPackage(err error) string {
	text := err.Error()
	for _, prefix := range []string{"client: ", "history: ", "files: "} {
		text = strings.TrimPrefix(text, prefix)
	}
	return text
}

// print writes a result: value with --json, and otherwise a line, whose arguments may be untrusted.
func (o *Options) print(value any, format string, args ...any) error {
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, value)
	}
	_, err := fmt.Fprintln(o.Console.Stdout, console.Printable(fmt.Sprintf(format, args...)))
	return err
}

// who names a user by its contact, or else by its address and the name that it has chosen.
func who(book *account.Book, key crypto.PublicKey, name string) string {
	c := book.ByKey(key)
	if name = account.CleanName(name); c.Name != "" || name == "" {
		return c.Short()
	}
	return fmt.Sprintf("%s %q", c.Short(), name)
}
