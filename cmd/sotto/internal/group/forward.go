package group

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// This file implements spec chat.md, "After a move". Without it, a job would go on posting where nobody reads.

const (
	forwardLog     = "forward"
	forwardVersion = 1
	forwardWait    = 5 * time.Second // any member can fill that log
	maxForwards    = 4               // that one command follows

	movedText = "This group has moved to the relay "
)

// A forward is what the owner leaves at a group's former relay. As an error, it ends the session there.
type forward struct {
	Version  int              `json:"version"`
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

// checksForwardLater reports whether the command calls checkForward itself, after reading. A job without state comes to the former
// relay on every run, with a position that is soon one of the new relay's, so it follows at once.
func (s *session) checksForwardLater() bool { return s.readsRest && (s.hasState() || s.IsForOneRelay) }

// checkForward returns a *forward if the group has left the session's relay. Nothing else is a reason to fail.
func (s *session) checkForward(ctx context.Context) error {
	s.account.Watchdog.Allow(forwardWait + s.Timeout)
	defer s.account.Watchdog.Reset()
	ctx, cancel := context.WithTimeout(ctx, forwardWait)
	defer cancel()
	log, err := history.Open(ctx, s.group, forwardLog, nil)
	if err != nil {
		return nil
	}
	page, err := log.Latest(ctx, 1)
	if err != nil || len(page.Entries) == 0 {
		return nil
	}
	e := page.Entries[0]
	if e.From != s.group.Owner() || len(e.Items) == 0 {
		return nil
	}
	f := parseForward(e.Items[0])
	if f == nil || f.RelayKey == s.account.Status().RelayKey {
		return nil
	}
	return f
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
