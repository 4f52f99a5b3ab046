package group

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

const (
	keeperPause    = 3 * time.Second // after which a command that stays open checks again whether recv has ended
	supplyWait     = 5 * time.Second // see awaitKeys
	keeperProgress = 16 << 10        // bytes that restart --timeout
)

// Attend has a primary session accept the invitations of contacts, and report requests to join. If all is set, it
// also reports strangers' invitations, which come again at every login.
func Attend(a *account.Account, book *account.Book, all bool) {
	var reported sync.Map
	a.Configure = func(c *client.Config) {
		shelf, _ := shelfOf(a) // the identity has been loaded from there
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
				a.Console.Warnf("%s has added you to a group; sotto group list shows it", from.Short())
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

// handleWaiting handles the letters about groups, unless another program does. c is a secondary session of the
// account prober, and ctx ends with its --timeout.
func (s *session) handleWaiting(interrupt, ctx context.Context, prober *account.Account, c *client.Client) {
	err := s.keep(ctx, prober, c, func(ctx context.Context, a *account.Account, keeper *client.Client) error {
		go func() { // much other mail may have to be passed over
			for seen := int64(0); account.NextPoll(ctx); {
				if traffic := a.Status().Traffic(); traffic-seen > keeperProgress {
					seen = traffic
					prober.Watchdog.Reset()
				}
			}
		}()
		if err := keeper.SyncGroups(ctx); err != nil {
			return err
		}
		s.awaitKeys(ctx, keeper)
		return nil
	})
	if err != nil && interrupt.Err() == nil && (ctx.Err() != nil || c.LacksPrimary(ctx)) { // otherwise recv has taken over
		s.Console.Warnf("some requests to join may still be waiting: %v", withoutPackage(err))
	}
}

// awaitKeys gives members who are online a moment to supply the keys that the command may need. Only the primary
// session c can receive them.
func (s *session) awaitKeys(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, supplyWait)
	defer cancel()
	for _, g := range c.Groups() {
		if s.record != nil && s.record.Group != g.String() {
			continue
		}
		for _, changed := g.Epoch(); lacksKey(g); _, changed = g.Epoch() {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

// keepHandling handles the letters about groups whenever no other program does, until ctx ends.
func (s *session) keepHandling(ctx context.Context) {
	for {
		_ = s.keep(ctx, s.account, s.client, func(ctx context.Context, _ *account.Account, keeper *client.Client) error {
			select {
			case <-ctx.Done():
			case <-keeper.Done():
			}
			return nil
		})
		select {
		case <-ctx.Done():
			return
		case <-time.After(keeperPause):
		}
	}
}

// keep calls do with a primary session that leaves other letters alone, if the secondary session c of the account
// from finds that there is none. That session never logs in again, since recv may have started by then.
func (s *session) keep(ctx context.Context, from *account.Account, c *client.Client, do func(context.Context, *account.Account, *client.Client) error) error {
	if from.Status().Lost != nil {
		return nil
	}
	unlock, ok := from.ExcludeReceivers()
	if !ok {
		return nil
	}
	defer unlock()
	asking, answered := context.WithTimeout(ctx, s.Timeout)
	defer answered()
	if !c.LacksPrimary(asking) {
		return nil
	}
	a, err := s.newAccount()
	if err != nil {
		return err
	}
	Attend(a, s.Book, s.isListing)
	attend := a.Configure
	a.IsHelper, a.Configure = true, func(c *client.Config) {
		attend(c)
		c.Secondary, c.GroupsOnly, c.Dial = false, true, dialOnce(c.Dial)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	keeper, closeKeeper, err := a.Connect(ctx, cancel, func(error) bool { return false }, false)
	if err != nil {
		return err
	}
	defer closeKeeper()
	unlock()
	return a.Explain(ctx, do(ctx, a, keeper))
}

func dialOnce(dial transport.Dialer) transport.Dialer {
	var used atomic.Bool
	return func(ctx context.Context) (transport.Conn, error) {
		if used.Swap(true) {
			return nil, errors.New("the connection was lost")
		}
		return dial(ctx)
	}
}
