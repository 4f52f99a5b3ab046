package group

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// This file implements spec chat.md, "After a move". Without it, a job would go on posting where nobody reads.

const (
	forwardLog     = "forward"
	forwardVersion = 1
	forwardWait    = 15 * time.Second // for searching that log, which any member can fill
	visitWait      = 5 * time.Second  // without progress at a former relay, which is often gone
	maxForwards    = 4                // that one command follows

	movedText = "This group has moved to the relay "
)

// A forward is what the owner leaves at a group's former relay. As an error, it ends the session there.
type forward struct {
	Version int `json:"version"`
	place
}

// A place is a relay at which a group is, or has been.
type place struct {
	Relay    string           `json:"relay"`
	RelayKey crypto.PublicKey `json:"relay_key"`
}

func (f *forward) Error() string {
	return fmt.Sprintf("the group has moved to %s; use that relay, with --relay %[1]s", console.ShellWord(f.Relay))
}

// parseForward returns nil unless item is a forward.
func parseForward(item []byte) *forward {
	f := new(forward)
	if json.Unmarshal(item, f) != nil || f.Version != forwardVersion || f.Relay == "" {
		return nil
	}
	return f
}

// forwardIn returns the forward in an entry, or nil unless the owner has made it and it leads away from the session's relay.
func (s *session) forwardIn(e *history.Entry) *forward {
	if e.From != s.group.Owner() || len(e.Items) == 0 {
		return nil
	}
	f := parseForward(e.Items[0])
	if f == nil || f.RelayKey == s.account.Status().RelayKey {
		return nil
	}
	return f
}

// checkForward returns a *forward if the group has left the session's relay. Whether the log is empty is awaited like any answer,
// because a slow link must not pass for a group that has stayed.
func (s *session) checkForward(ctx context.Context) error {
	defer s.account.Watchdog.Reset()
	log, err := history.Open(ctx, s.group, forwardLog, nil)
	var end *history.Page
	if err == nil {
		end, err = log.Latest(ctx, 0)
	}
	var f *forward
	if err == nil && end.More {
		f, err = s.searchForward(ctx, log)
	}
	switch {
	case f != nil:
		return f
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil: // a member may have caused it, and must not be able to stop the command
		s.Console.Warnf("could not find out whether the group has moved: %s", withoutPackage(err))
	}
	return nil
}

// searchForward returns the owner's latest forward in a log, or nil.
func (s *session) searchForward(ctx context.Context, log *history.Log) (*forward, error) {
	s.account.Watchdog.Allow(forwardWait + s.Timeout)
	ctx, cancel := context.WithTimeout(ctx, forwardWait)
	defer cancel()
	page, err := log.Latest(ctx, 1)
	for ; err == nil; page, err = page.Earlier(ctx, searchPage) {
		for _, e := range slices.Backward(page.Entries) {
			if f := s.forwardIn(e); f != nil {
				return f, nil
			}
		}
		if !page.More {
			return nil, nil
		}
	}
	return nil, err
}

// awaitForward returns a channel that gets the forward if the group moves before ctx ends.
func (s *session) awaitForward(ctx context.Context) (_ <-chan *forward, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	found := make(chan *forward, 1)
	var reading sync.WaitGroup
	reading.Go(func() {
		log, err := history.Open(ctx, s.group, forwardLog, nil)
		if err != nil {
			return
		}
		for e, err := range log.Read(ctx, history.Cursor{}) {
			if err != nil {
				return
			}
			if f := s.forwardIn(e); f != nil {
				found <- f
				return
			}
		}
	})
	return found, func() {
		cancel()
		reading.Wait()
	}
}

// visit calls do in another session, at a relay that the group has left. Its client does without the state directory, which may
// already know of the move.
func (s *session) visit(ctx context.Context, at place, do func(context.Context, *session) error) error {
	a, err := s.Account(at.Relay, at.RelayKey)
	if err == nil && s.IsForOneRelay && !s.account.IsAt(at.Relay) {
		a.Remote, err = account.ParseRemote("the former relay", at.Relay, "") // without the credentials for the other one
	}
	if err != nil {
		return err
	}
	a.RelayKey, a.NoState, a.NoNewRelays = &at.RelayKey, true, true
	a.Watchdog.IsPaused = s.isPrinting.Load
	v := &session{Options: s.Options, shelf: s.shelf, record: s.record, account: a}
	s.account.Watchdog.Allow(math.MaxInt64) // the other session has its own
	defer s.account.Watchdog.Reset()
	return a.RunWithTimeout(ctx, min(s.Timeout, visitWait), false, func(ctx context.Context, c *client.Client) error {
		v.client, v.group = c, c.Group(s.record.owner, s.record.id)
		return v.explain(ctx, do(ctx, v))
	})
}

// findForward returns the *forward at the session's relay, for a client that already knows that the group is not there.
func (s *session) findForward(ctx context.Context) error {
	here := place{s.account.Address, s.account.Status().RelayKey}
	err := s.visit(ctx, here, func(ctx context.Context, v *session) error { return v.checkForward(ctx) })
	if errors.As(err, new(*forward)) {
		return err
	}
	return client.ErrGroupElsewhere
}

func (f *forward) leaveIn(ctx context.Context, g *client.Group) error {
	log, err := history.Open(ctx, g, forwardLog, nil)
	if err != nil {
		return err
	}
	item, _ := json.Marshal(f) // it cannot fail
	entry, err := log.PostQuiet(ctx, item)
	if err != nil {
		return err
	}
	return entry.Wait(ctx)
}

// eraseForward removes what an earlier move away from the client's relay has left.
func eraseForward(ctx context.Context, g *client.Group) error {
	log, err := history.Open(ctx, g, forwardLog, nil)
	if err != nil {
		return err
	}
	return log.Erase(ctx)
}

// announcesMove reports whether an item of the chat may be the one that goes with a forward.
func announcesMove(item []byte) bool { return bytes.Contains(item, []byte(movedText)) }
