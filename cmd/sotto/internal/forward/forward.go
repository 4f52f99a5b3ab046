// Package forward reads and writes the feed in which an owner names a group's new relay (spec chat.md, "After a move"). The feed
// is needed by readers who have missed both a move and the move back, and by groups that were moved without a signed move.
package forward

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// These begin the owner's messages in the chat that go with a forward and with a return. The other relay's URL follows.
const (
	MovedLine    = "This group has moved to the relay "
	ReturnedLine = "This group has returned from the relay "
)

// IsLine reports whether an update is the owner's message that begins with line. Only the feed can confirm what it says.
func IsLine(u chat.Update, owner crypto.PublicKey, line string) bool {
	return u.From == owner && len(u.Messages) > 0 && strings.HasPrefix(u.Messages[0].Text, line)
}

const (
	logName = "forward"
	version = 1
	window  = 12 // the latest entries, which cost up to 4 KiB each

	// Any member can fill the feed. So Await follows only so many changes as they happen, and then checks at intervals.
	liveChanges = 4
	pollPause   = time.Minute
)

type forward struct {
	Version  int              `json:"version"`
	Relay    string           `json:"relay"`
	RelayKey crypto.PublicKey `json:"relay_key"`
	Signed   bool             `json:"signed,omitempty"` // a signed move goes with it

	// Returned takes the place of Relay when the group has come back from there.
	Returned string `json:"returned_from,omitempty"`
}

// parse returns nil unless item is a forward.
func parse(item []byte) *forward {
	f := new(forward)
	if json.Unmarshal(item, f) != nil || f.Version != version || (f.Relay == "") == (f.Returned == "") {
		return nil
	}
	return f
}

// A Feed holds a group's forwards at one relay.
type Feed struct {
	Client   *client.Client
	Group    *client.Group
	RelayKey crypto.PublicKey
}

// Check returns a *client.MovedError if the owner's latest item is a forward, and is near the end.
func (f Feed) Check(ctx context.Context) error { return f.checkLast(ctx, window) }

func (f Feed) checkLast(ctx context.Context, n int) error {
	for e, err := range history.Peek(ctx, f.Group, logName, n) {
		if refusal, ok := errors.AsType[*client.RefusedError](err); ok && refusal.Code == frame.CodeDenied {
			return nil // the login may only write
		}
		if err != nil {
			return err
		}
		if f.ownersItem(e) != nil {
			return f.checkEntry(e)
		}
	}
	return nil
}

// checkEntry returns a *client.MovedError for the owner's forward to another relay. It leaves the decision to a signed move
// where it can, because only that is lifted by every way of moving back.
func (f Feed) checkEntry(e *history.Entry) error {
	to := f.ownersItem(e)
	if to == nil || to.Relay == "" || to.RelayKey == f.RelayKey || to.Signed {
		return nil
	}
	return &client.MovedError{URL: to.Relay, RelayKey: to.RelayKey}
}

func (f Feed) ownersItem(e *history.Entry) *forward {
	if e.From != f.Group.Owner() || len(e.Items) == 0 {
		return nil
	}
	return parse(e.Items[0])
}

// ReturnedFrom returns the latest relays from which the group has come back to this one.
func (f Feed) ReturnedFrom(ctx context.Context) (returned Trail, _ error) {
	for e, err := range history.Peek(ctx, f.Group, logName, window) {
		if err != nil {
			return nil, err
		}
		if item := f.ownersItem(e); item != nil && item.Returned != "" && len(returned) < MaxMoves {
			returned = slices.Insert(returned, 0, Place{Relay: item.Returned, RelayKey: item.RelayKey})
		}
	}
	return returned, nil
}

// Await returns a *client.MovedError when a forward or a signed move is stored, or else the error that keeps it from watching.
func (f Feed) Await(ctx context.Context) error {
	log, err := history.Open(ctx, f.Group, logName, nil)
	if err != nil {
		return err
	}
	depth := 1 // a forward may have come since Check
	for range liveChanges {
		end, err := log.Latest(ctx, 0)
		if err == nil && end.More {
			err = f.checkLast(ctx, depth)
		}
		if err == nil {
			err = log.AwaitChange(ctx, end.Cursor())
		}
		if err != nil {
			return err
		}
		depth = window
	}
	for {
		err := f.Check(ctx)
		if err != nil {
			return err
		}
		if !retry.Sleep(ctx, pollPause) {
			return ctx.Err()
		}
	}
}

// Write stores a forward, and posts the line that announces it in the chat. The caller then stores the signed move.
func (f Feed) Write(ctx context.Context, room *chat.Chat, to Place) error {
	err := f.append(ctx, forward{Relay: to.Relay, RelayKey: to.RelayKey, Signed: true})
	if err == nil {
		_, err = room.Post(ctx, MovedLine+to.Relay)
	}
	return err
}

// WriteReturn adds a relay to the result of ReturnedFrom, and posts its line.
func (f Feed) WriteReturn(ctx context.Context, room *chat.Chat, from Place) error {
	err := f.append(ctx, forward{Returned: from.Relay, RelayKey: from.RelayKey})
	if err == nil {
		_, err = room.Post(ctx, ReturnedLine+from.Relay)
	}
	return err
}

func (f Feed) append(ctx context.Context, item forward) error {
	log, err := history.Open(ctx, f.Group, logName, nil)
	if err != nil {
		return err
	}
	item.Version = version
	encoded, _ := json.Marshal(item) // it cannot fail
	entry, err := log.PostQuiet(ctx, encoded)
	if err != nil {
		return err
	}
	return entry.Wait(ctx)
}

// Erase removes the forward of an earlier move away from this relay, and keeps the result of ReturnedFrom.
func (f Feed) Erase(ctx context.Context) error {
	log, err := history.Open(ctx, f.Group, logName, nil)
	if err != nil {
		return err
	}
	returned, err := f.ReturnedFrom(ctx)
	if err == nil {
		err = log.Erase(ctx)
	}
	for _, from := range returned {
		if err == nil {
			err = f.append(ctx, forward{Returned: from.Relay, RelayKey: from.RelayKey})
		}
	}
	return err
}
