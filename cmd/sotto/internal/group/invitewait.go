package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

const (
	// linkPoll is the pause between two looks at a link. The client does not report what other processes do to it.
	linkPoll = 2 * time.Second

	// closingWait is how long a link must look closed before that counts. After a member has left, the link seems to
	// have ended until the news of that departure arrives.
	closingWait = 3 * linkPoll
)

// A linkWatcher reports who uses a link, whichever process or device answers the requests.
type linkWatcher struct {
	*session
	link      atomic.Pointer[client.Link] // nil until it is made
	isWaiting atomic.Bool
	status    client.LinkStatus           // at the last look that succeeded
	reported  map[crypto.PublicKey]string // the status that was last printed for each newcomer
}

// InviteAndWait is like Invite, but then stays connected. It succeeds once the link is used up, and its users are members.
func InviteAndWait(ctx context.Context, o *Options, terms client.LinkOptions) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	w := &linkWatcher{session: s, reported: make(map[crypto.PublicKey]string)}
	s.prepare = w.prepareAccount
	return s.run(ctx, func(ctx context.Context, s *session) error {
		link, err := s.invite(ctx, terms, "waiting for newcomers")
		if err != nil {
			return err
		}
		w.link.Store(link)
		w.isWaiting.Store(true)
		defer w.isWaiting.Store(false)
		err = w.wait(ctx)
		if err != nil && ctx.Err() != nil && w.status.Err == nil {
			s.Console.Warnf("the link stays open, and requests are handled %s; to end it, run sotto group revoke %s %s",
				atNextCommand, s.name(), link.ID)
		}
		return err
	})
}

// prepareAccount suspends --timeout while the command waits, and keeps newcomers from being reported twice.
func (w *linkWatcher) prepareAccount(a *account.Account) {
	a.Watchdog.IsPaused = func() bool { return w.isWaiting.Load() || w.isPrinting.Load() }
	configure := a.Configure
	a.Configure = func(c *client.Config) {
		configure(c)
		report := c.Trace.JoinRequest
		c.Trace.JoinRequest = func(r client.JoinRequest, admitted bool) {
			if link := w.link.Load(); link == nil || r.Link != link.ID {
				report(r, admitted)
			}
		}
	}
}

// wait reports newcomers until the link admits no more.
func (w *linkWatcher) wait(ctx context.Context) error {
	var closedAt time.Time // the first of the looks in a row that found the link closed
	hasWarned := false
	for {
		_, changed := w.group.Epoch()
		requests, err := w.look(ctx)
		isOnline := w.account.Status().Lost == nil
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case w.client.Err() != nil:
			return w.client.Err()
		case errors.Is(err, client.ErrRemoved):
			return err
		case errors.Is(err, client.ErrGroupElsewhere): // not wrapped, or the session would follow, and make another link
			return w.closed("has ended, because the group has moved")
		case err != nil && isOnline && !hasWarned:
			w.Console.Warnf("cannot check the link: %s; retrying", withoutPackage(w.account.Explain(ctx, err)))
			hasWarned = true
		}
		if err != nil || !isOnline || w.status.Err == nil {
			closedAt = time.Time{}
		} else if closedAt.IsZero() {
			closedAt = time.Now()
		}
		missing, err := w.report(requests)
		if err != nil {
			return err
		}
		isUsedUp := w.status.Used > 0 && w.status.Used >= w.status.Uses
		patience := closingWait
		if isUsedUp { // a use is taken several round trips before its key is added
			patience = max(closingWait, w.Timeout)
		}
		isClosed := !closedAt.IsZero() && time.Since(closedAt) > patience
		hasExpired := time.Since(w.link.Load().Expires) > patience
		switch {
		case isUsedUp && missing == 0:
			return nil
		case isUsedUp && (isClosed || hasExpired):
			return fmt.Errorf("the link is used up, but %d of its users were not seen in the group; check sotto group members %s",
				missing, w.name())
		case isClosed && errors.Is(w.status.Err, client.ErrLinkRevoked):
			return w.closed("has ended, because it was revoked, a member was removed, or you are no longer an admin")
		case isClosed || hasExpired:
			return w.closed("has expired")
		}
		select {
		case <-changed:
		case <-time.After(linkPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (w *linkWatcher) closed(how string) error {
	return fmt.Errorf("the link %s; sotto group invite %s makes another", how, w.name())
}

// look updates the link's status, and returns the group's requests that wait for approval.
func (w *linkWatcher) look(ctx context.Context) ([]client.JoinRequest, error) {
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	defer cancel()
	// After a new login, a secondary session compares the members only when it uses the group.
	_, err := chat.Open(ctx, w.client, w.group, &chat.Options{Lazy: true})
	if err == nil {
		err = w.group.Err()
	}
	if err != nil {
		return nil, err
	}
	links, err := w.group.Links(ctx)
	if err != nil {
		return nil, err
	}
	link := w.link.Load()
	for _, status := range links {
		if status.ID == link.ID {
			w.status = status
		}
	}
	if !link.Approval {
		return nil, nil
	}
	return w.group.JoinRequests(ctx)
}

// report prints what is new. It returns the number of uses whose keys it has not seen among the members.
func (w *linkWatcher) report(requests []client.JoinRequest) (missing int, err error) {
	for _, r := range requests {
		if r.Link != w.link.Load().ID || w.reported[r.From] != "" {
			continue
		}
		err = w.printNewcomer(r, "waiting")
		if err != nil {
			return 0, err
		}
		w.Console.Warnf("to agree, run in another terminal: sotto group approve %s %.16v", w.name(), r.From)
	}
	missing = w.status.Used
	members := w.group.Members()
	for _, r := range w.status.Admitted {
		if w.reported[r.From] != "admitted" && slices.Contains(members, r.From) {
			err = w.printNewcomer(r, "admitted")
		}
		if err != nil {
			return 0, err
		}
		if w.reported[r.From] == "admitted" {
			missing--
		}
	}
	return missing, nil
}

func (w *linkWatcher) printNewcomer(r client.JoinRequest, status string) error {
	w.reported[r.From] = status
	return w.printMember(r.From, r.Name, status)
}
