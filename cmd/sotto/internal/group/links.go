package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

// answerWait is how long join waits for an answer, unless it is asked to wait for good.
const answerWait = 3 * time.Second

const atNextCommand = "when you next run sotto recv, post, read or group"

const minuteLayout = "2006-01-02 15:04"

var linkStatus = map[error]string{nil: "open", client.ErrLinkUsedUp: "used up", client.ErrLinkExpired: "expired", client.ErrLinkRevoked: "ended"}

// A linkResult is the JSON form of a link.
type linkResult struct {
	Link     string    `json:"link,omitempty"` // only when it is made
	ID       string    `json:"id"`
	Status   string    `json:"status"`
	Expires  time.Time `json:"expires"`
	Uses     int       `json:"uses"`
	Used     int       `json:"used"`
	Approval bool      `json:"approval"`
}

func (s *session) printLink(l client.LinkStatus) error {
	return s.print(linkResult{"", l.ID, linkStatus[l.Err], l.Expires.UTC(), l.Uses, l.Used, l.Approval},
		"%s: %s, %d of %d uses taken, until %s", l.ID, linkStatus[l.Err], l.Used, l.Uses, l.Expires.Format(minuteLayout))
}

// Invite makes a link, and prints it.
func Invite(ctx context.Context, o *Options, terms client.LinkOptions) error {
	return o.run(ctx, func(ctx context.Context, s *session) error {
		next := "newcomers are let in " + atNextCommand
		if terms.Approval {
			next = "sotto group members shows who asks, and sotto group approve lets them in"
		}
		_, err := s.invite(ctx, terms, next)
		return err
	})
}

// invite makes a link, and prints it. next tells the user how newcomers get in.
func (s *session) invite(ctx context.Context, terms client.LinkOptions, next string) (*client.Link, error) {
	if err := s.open(ctx); err != nil {
		return nil, err
	}
	terms.Name = s.record.Title
	l, err := s.group.NewLink(ctx, terms)
	if err != nil {
		return nil, err
	}
	s.Console.Warnf("link %s admits up to %d until %s; %s", l.ID, terms.Uses, l.Expires.Format(minuteLayout), next)
	if terms.Page == "" {
		s.checkPage(ctx, l.URL())
	}
	if s.account.IsLoopback() {
		s.Console.Warnf("the link works only on this machine, because the relay's address is %s", s.account.Address)
	}
	s.checkPass(ctx)
	return l, s.print(linkResult{l.URL(), l.ID, linkStatus[nil], l.Expires.UTC(), terms.Uses, 0, l.Approval}, "%s", l.URL())
}

// checkPass warns if a new link does not let its holder into a private relay.
func (s *session) checkPass(ctx context.Context) {
	const problem = "the link has no token for the relay; newcomers need one of their own"
	capabilities, err := s.client.Capabilities(ctx)
	switch {
	case err == nil && slices.Contains(capabilities.Features, passwire.PassesFeature):
	case err == nil && capabilities.Unavailable[passwire.PassesFeature] != "":
		s.Console.Warnf("%s, because %s", problem, capabilities.Unavailable[passwire.PassesFeature])
	case s.account.HasToken():
		s.Console.Warnf(problem)
	}
}

// Links prints the links that the user has made. If revoke is not empty, it ends the link with that ID, and prints only that.
func Links(ctx context.Context, o *Options, revoke string) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.endsLinks = revoke != ""
	return s.run(ctx, func(ctx context.Context, s *session) error {
		if err := s.open(ctx); err != nil {
			return err
		}
		links, err := s.group.Links(ctx)
		if err == nil && revoke != "" {
			if links = slices.DeleteFunc(links, func(l client.LinkStatus) bool { return l.ID != revoke }); len(links) == 0 {
				return fmt.Errorf("you have made no link %s for this group; sotto group links %s shows yours", revoke, s.name())
			}
			links[0].Err, err = client.ErrLinkRevoked, s.group.RevokeLink(ctx, revoke)
		}
		for _, l := range links {
			if err == nil {
				err = s.printLink(l)
			}
		}
		return err
	})
}

// Decide approves or declines a request to join.
func Decide(ctx context.Context, o *Options, newcomer string, approve bool) error {
	return o.run(ctx, func(ctx context.Context, s *session) error {
		if err := s.open(ctx); err != nil {
			return err
		}
		requests, err := s.group.JoinRequests(ctx)
		if err != nil {
			return err
		}
		var keys []crypto.PublicKey
		names := make(map[crypto.PublicKey]string)
		for _, r := range requests {
			if _, again := names[r.From]; !again {
				keys, names[r.From] = append(keys, r.From), r.Name
			}
		}
		key, err := s.choose(newcomer, "somebody who waits for your approval", keys)
		if err != nil {
			return err
		}
		decide, status := s.group.Decline, "declined"
		if approve {
			decide, status = s.group.Approve, "admitted"
		}
		if err := decide(ctx, key); errors.Is(err, client.ErrLinkUsedUp) {
			return errors.New("the request was refused, because its link is used up; make another with sotto group invite")
		} else if err != nil {
			return err
		}
		return s.printMember(key, names[key], status)
	})
}

// Join presents a link. Unless wait is set, it returns soon even if there is no answer. If a private relay refuses
// the login, it tries again with the link's pass.
func Join(ctx context.Context, o *Options, link *client.Link, wait bool) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.relay, s.relayKey = link.Relay, link.RelayKey
	join := func(ctx context.Context, s *session) error { return s.join(ctx, link, wait) }
	err = s.run(ctx, join)
	if s.client != nil || !account.IsRefusedLogin(err) || s.account.HasToken() && s.account.Token == "" {
		return err
	}
	hadToken := s.account.HasToken()
	s.account, s.prepare = nil, func(a *account.Account) { a.Token = link.Pass() }
	passErr := s.run(ctx, join)
	if s.client == nil && account.IsRefusedLogin(passErr) && (hadToken || !account.IsRefusedInvitation(passErr)) {
		return err
	}
	return passErr
}

func (s *session) join(ctx context.Context, link *client.Link, wait bool) error {
	asked := time.Now()
	join, err := s.client.JoinGroup(ctx, link, s.As)
	if errors.Is(err, client.ErrLinkExpired) {
		earlier, _ := s.pendingJoin(ctx, s.unnamed(link.Owner, link.Group))
		if earlier != nil && earlier.Link.ID == link.ID {
			return whyNotJoined(earlier)
		}
	}
	if err != nil {
		return err
	}
	s.tellUsualRelay()
	s.record, err = s.shelf.add(s.account, link.Owner, link.Group, naming{title: chat.Title{Text: link.Name}, as: s.As})
	if err != nil {
		return err
	}
	tellDeadline := sync.OnceFunc(func() { s.tellDeadline(ctx, link, asked) })
	for s.group == nil {
		s.account.Watchdog.Allow(answerWait + s.Timeout)
		brief, cancel := context.WithTimeout(ctx, answerWait)
		s.group, err = join.Wait(brief)
		cancel()
		if err == nil {
			break
		} else if brief.Err() != context.DeadlineExceeded || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), explainRefusal(err))
		}
		switch request, err := s.pendingJoin(ctx, s.record); {
		case err != nil:
			return err
		case request == nil: // another session has the answer, and this one is still fetching the group
			if s.group, err = join.Wait(ctx); err != nil {
				return err
			}
		case wait:
			tellDeadline()
		default:
			tellDeadline()
			s.Console.Warnf("sotto group list shows the result; if the group has moved to another relay, ask for a new link")
			return s.printGroup(s.record, "waiting", "")
		}
	}
	return s.arrive(ctx)
}

// tellUsualRelay says, for the user's first group at a relay, that joining it has not chosen that relay.
func (s *session) tellUsualRelay() {
	records, _ := s.shelf.all()
	isHere := func(r *record) bool { return s.account.IsAt(r.Relay) }
	if s.account.IsAt(s.UsualRelay) || slices.ContainsFunc(records, isHere) {
		return
	}
	remedy := "run: " + s.account.UseCommand()
	if url, _ := s.Console.LookupEnv("SOTTO_RELAY"); url != "" {
		remedy = "unset SOTTO_RELAY and " + remedy
	}
	s.Console.Warnf("commands for this group use its relay, but others, such as send, recv and group create, "+
		"still use your default relay; to change that, %s", remedy)
}

// tellDeadline says until when the relay keeps a request and the link's maker accepts it.
func (s *session) tellDeadline(ctx context.Context, link *client.Link, asked time.Time) {
	limits, err := account.RelayLimits(ctx, s.client)
	if err != nil { // the command is ending, but the request has been sent
		return
	}
	left := link.Expires.Add(wire.MaxJoinDelay).Sub(asked)
	if limits.InboxSeconds > 0 && limits.InboxSeconds < int64(left/time.Second) {
		left = time.Duration(limits.InboxSeconds) * time.Second
	}
	s.Console.Warnf("the link's maker must come online by %s to get your request; after that, ask for a new link",
		asked.Add(left).Format(minuteLayout))
}

// explainRefusal words the end of a request, which was made while its link was valid.
func explainRefusal(err error) error {
	if errors.Is(err, client.ErrLinkExpired) {
		return errors.New("you asked in time, but the link has expired without its maker letting you in; ask for a new link")
	}
	return err
}

// isPastAnswering reports whether the link's maker can no longer accept a request. One that waits for approval lasts longer.
func isPastAnswering(join *client.PendingJoin) bool {
	return !join.Link.Approval && time.Since(join.Link.Expires) > wire.MaxJoinDelay
}

// whyNotJoined says how a request stands, and what to do.
func whyNotJoined(join *client.PendingJoin) error {
	switch {
	case join.Err != nil:
		return explainRefusal(join.Err)
	case isPastAnswering(join):
		return explainRefusal(client.ErrLinkExpired)
	case time.Now().After(join.Link.Expires):
		return errors.New("you asked in time, but have no answer yet, and the link has expired since; " +
			"ask for a new link if its maker misses the time that sotto group join named")
	}
	return errors.New("your request to join has no answer yet; the link's maker must come online, or approve it")
}

// Accept joins a group to which the user has been added.
func Accept(ctx context.Context, o *Options, owner crypto.PublicKey, id crypto.GroupID) error {
	return o.run(ctx, func(ctx context.Context, s *session) error {
		s.group = s.client.Group(owner, id)
		brief, cancel := context.WithTimeout(ctx, titleWait)
		defer cancel()
		names, err := namesIn(brief, s.client, s.group)
		if err != nil && lacksKey(s.group) && ctx.Err() == nil {
			return errors.New("you have joined, but the group's key has not arrived; " +
				"run this command again when another member has been online, which completes the join")
		} else if err != nil && brief.Err() != nil && ctx.Err() == nil {
			return fmt.Errorf("the relay at %s lists you in no such group; if the group is at another one, ask its owner for the URL and give that with --relay", s.account.Address)
		} else if err != nil {
			return err
		}
		if s.record, err = s.shelf.add(s.account, owner, id, naming{title: names.title, as: cmp.Or(s.As, names.as)}); err != nil {
			return err
		}
		return s.arrive(ctx)
	})
}

// arrive completes a join.
func (s *session) arrive(ctx context.Context) error {
	err := s.open(ctx)
	if err == nil && s.record.As != "" {
		err = s.chat.Introduce(ctx)
	}
	if err == nil {
		err = s.shareName(ctx)
	}
	if err != nil {
		return err
	}
	if s.As != "" && isReader(s.group, s.client.Key()) {
		s.Console.Warnf("readers post nothing, so the group sees your address rather than your name")
	}
	return s.printGroup(s.record, roleOf(s.group, s.client.Key()), "")
}
