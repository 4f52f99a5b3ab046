package group

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay/client"
)

const (
	supplyWait     = 5 * time.Second // see awaitKeys
	lettersWait    = time.Second     // see handleMeanwhile
	letterProgress = 16 << 10        // bytes that restart --timeout
)

// Attend has a client accept the invitations of contacts, and report requests to join. If all is set, it
// also reports strangers' invitations, which come again at every login.
func Attend(a *account.Account, book *account.Book, all bool) {
	var reported sync.Map
	a.Configure = func(c *client.Config) {
		shelf := shelfOf(a)
		c.Trace.JoinRequest = func(r client.JoinRequest, admitted bool) {
			name, group := who(book, r.From, r.Name), shelf.nameOf(r.Owner, r.Group)
			if admitted {
				a.Console.Warnf("admitted %s to %s", name, group)
			} else {
				a.Console.Warnf("%s asks to join; to agree, run sotto group approve %s %.16v", name, group, r.From)
			}
		}
		c.AcceptGroup = func(_ context.Context, i client.Invitation) bool {
			from, group := book.ByKey(i.From), fullName(i.Owner, i.ID)
			if known, _ := shelf.find(group); c.Store != nil && (from.Name != "" || known != nil) {
				a.Console.Warnf("%s has added you to a group; sotto group list shows it, with --relay URL if it is at another relay",
					from.Short())
				return true
			}
			if _, again := reported.LoadOrStore(i.From, true); all && !again {
				a.Console.Warnf("%s invites you to a group; to accept, run sotto group join %s", from.Short(), group)
				a.Console.Warnf("to refuse, run sotto group leave %s", group)
			}
			return false
		}
	}
}

// configure makes the session's client one that displaces no other. With a state directory, it handles the letters about
// groups unless another program does. Without one it could not keep what they bring, so it leaves them alone.
func (s *session) configure() {
	Attend(s.account, s.Book, s.isListing)
	attend := s.account.Configure
	s.account.Configure = func(c *client.Config) {
		if c.Store == nil || s.endsLinks && s.record != nil {
			return
		}
		attend(c)
		c.Secondary, c.Standby, c.GroupsOnly = false, true, true
		if s.isAboutChat && s.record != nil { // anybody can send invitations, and looking at them takes time
			c.AcceptGroup, c.Trace.Dropped = nil, nil
		}
	}
}

// needsLetters reports whether the command's group may depend on what configure has left out: a key, or the invitation of a
// removed member.
func (s *session) needsLetters() bool {
	if s.record == nil || !s.hasState() {
		return false
	}
	err := s.client.Group(s.record.owner, s.record.id).Err()
	return s.endsLinks && err != nil || s.isAboutChat && errors.Is(err, client.ErrRemoved)
}

// handleWaiting waits until the letters about groups have been handled, unless another program gets them. It
// restarts --timeout while they arrive.
func (s *session) handleWaiting(ctx context.Context) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	watching.Go(func() {
		for seen := int64(0); account.NextPoll(ctx); {
			if traffic := s.account.Status().Traffic(); traffic-seen > letterProgress {
				seen = traffic
				s.account.Watchdog.Reset()
			}
		}
	})
	return s.client.SyncGroups(ctx)
}

// handleMeanwhile calls do while the waiting letters are handled. Those are no reason for do to fail, and strangers can send
// any number. So it waits for them afterwards only briefly, unless a request to join may be among them.
func (s *session) handleMeanwhile(ctx context.Context, do func() error) error {
	handled, stop := inBackground(ctx, s.handleWaiting)
	defer stop()
	err := do()
	if err != nil {
		return err
	}
	s.account.Watchdog.Reset()
	select {
	case err = <-handled:
	case <-time.After(lettersWait):
		if s.hasOpenLink(ctx) {
			err = <-handled
		}
	}
	if err != nil && (ctx.Err() == nil || account.TimedOut(ctx)) {
		s.Console.Warnf("some requests to join may still be waiting: %v", withoutPackage(s.account.Explain(ctx, err)))
	}
	return nil
}

func (s *session) hasOpenLink(ctx context.Context) bool {
	return slices.ContainsFunc(s.client.Groups(), func(g *client.Group) bool {
		if role := roleOf(g, s.client.Key()); role != "owner" && role != "admin" {
			return false
		}
		links, _ := g.Links(ctx)
		return slices.ContainsFunc(links, func(l client.LinkStatus) bool {
			return l.Err == nil || errors.Is(l.Err, client.ErrLinkExpired) && time.Since(l.Expires) < wire.MaxJoinDelay
		})
	})
}

// awaitKeys gives members who are online a moment to supply the keys that the command may need. Only the primary
// session can receive them.
func (s *session) awaitKeys(ctx context.Context) {
	if !s.client.IsPrimary() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, supplyWait)
	defer cancel()
	for _, g := range s.client.Groups() {
		if s.record != nil && s.record.Group != g.String() {
			continue
		}
		for _, changed := g.Epoch(); lacksKey(g); _, changed = g.Epoch() {
			if chans.Await(ctx, changed) != nil {
				return
			}
		}
	}
}
