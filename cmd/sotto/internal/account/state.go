package account

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
)

// StateSuffix is appended to the name of an identity file to name its state directory. Every command
// uses that directory once it exists, because it holds decryption keys: without it, a client cannot
// read what was sealed to them.
const StateSuffix = ".state"

const statelessCommands = "post, read --last, read --after, and group list, members, posts and delete work"

// StatePath returns the identity's state directory, which need not exist. It is empty for an identity without a file.
func (a *Account) StatePath() (string, error) {
	if a.Identity != nil {
		return "", nil
	}
	file, err := IdentityPath(a.Console, a.IdentityFile)
	return file + StateSuffix, err
}

// openState opens the identity's state directory if it exists, or if KeepState is set.
func (a *Account) openState(ctx context.Context) (_ inbox.State, closeIt func(), err error) {
	dir, err := a.StatePath()
	switch {
	case err != nil:
		return nil, nil, err
	case dir == "" && a.KeepState && !a.MayLackState:
		return nil, nil, errors.New("this command keeps state next to the identity's file, and SOTTO_IDENTITY_KEY has none; " +
			"save the identity in a file, and name that with --identity. " +
			"Without a file, " + statelessCommands)
	case dir == "":
		return nil, func() {}, nil
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && !a.KeepState {
		return nil, func() {}, nil
	}
	db, err := a.OpenState(ctx, dir)
	if a.MayLackState && IsUnwritable(err) {
		return nil, func() {}, nil
	}
	if a.MayLackState && err != nil && ctx.Err() == nil {
		a.Console.Warnf("warning: going on without the identity's state directory, which cannot be opened: %v", WithRemedy(err))
		return nil, func() {}, a.requireRecordedKey()
	}
	if a.KeepState && IsUnwritable(err) {
		return nil, nil, fmt.Errorf("this command needs the identity's state directory (%s without it), "+
			"but cannot open it: %w", statelessCommands, WithRemedy(err))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("cannot open the identity's state directory: %w", WithRemedy(err))
	}
	a.StateDir = dir
	return db, func() {
		if err := db.Close(); err != nil {
			a.Console.Warnf("cannot save state in %s: %v", dir, WithRemedy(err))
		}
	}, nil
}

// AwaitChange reports whether, before ctx ends, another command creates the state directory that the account has connected
// without, or changes whether the identity is shared.
func (a *Account) AwaitChange(ctx context.Context) bool {
	dir, _ := a.StatePath() // the identity has been loaded from there
	for {
		if !retry.Sleep(ctx, time.Second) {
			return false
		}
		_, err := os.Stat(dir)
		if err == nil && a.StateDir == "" || a.IsShared() != a.Shared {
			return true
		}
	}
}

// A KeptError means that no receipt arrived in time, and that the message is kept in the state
// directory.
type KeptError struct{ Dir string }

func (e *KeptError) Error() string {
	return fmt.Sprintf("no receipt has arrived yet: the message is kept in %s, and the next command with this identity will resend it to the relay that it uses", e.Dir)
}

// ErrHeldUp means that a message was never queued, because a message from an earlier command is still waiting for
// room at the relay.
var ErrHeldUp = errors.New("nothing was sent, because an earlier message to this recipient is still waiting for room")

// SendOrKeep calls send. If there is a state directory and ctx ends first, it closes the client
// instead of cancelling the message, so that the message is kept, and returns a KeptError. It also returns one if the
// relay ends the client while the message is queued. Calls may overlap.
func (a *Account) SendOrKeep(ctx context.Context, c *client.Client, send func(context.Context) (client.Receipt, error)) (client.Receipt, error) {
	if a.StateDir == "" {
		return send(ctx)
	}
	start := time.Now()
	defer context.AfterFunc(ctx, func() { a.closeKeeping(c) })()
	r, err := send(context.WithoutCancel(ctx))
	if err != nil && r.ID != [16]byte{} && !errors.Is(err, client.ErrClosed) { // The relay has ended the client.
		return r, fmt.Errorf("%v; %w", a.Explain(ctx, err), &KeptError{Dir: a.StateDir})
	}
	if !errors.Is(err, client.ErrClosed) || ctx.Err() == nil {
		return r, err
	}
	pending := a.closeKeeping(c)
	if slices.ContainsFunc(pending, func(p client.Pending) bool { return !p.Made.Before(start) }) {
		return r, &KeptError{Dir: a.StateDir}
	}
	for _, p := range pending {
		if p.To == a.Addressee.Key && errors.Is(p.Refusal, client.ErrQuota) {
			return r, fmt.Errorf("%w: %w", ErrHeldUp, ExplainDelivery(p.Refusal))
		}
	}
	return r, ctx.Err()
}

// closeKeeping closes the client, and returns the messages that were pending when closeKeeping was first called.
func (a *Account) closeKeeping(c *client.Client) []client.Pending {
	a.keeping.Do(func() { a.kept = c.Pending() })
	_ = c.Close()
	return a.kept
}
