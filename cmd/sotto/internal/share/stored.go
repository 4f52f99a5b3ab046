package share

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/unsupported"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// This file has what the commands for links have in common.

// untimed is the Watchdog's limit while a command waits for its user, its input or its disk.
const untimed = time.Duration(math.MaxInt64)

// runStored calls do with a client, and explains its error. --timeout applies until do changes the Watchdog.
func runStored(ctx context.Context, o *meet.Options, do func(context.Context, *client.Client) error) error {
	ctx, stop := o.Console.UntilHangUp(ctx, 0)
	defer stop()
	return o.RunWithTimeout(ctx, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		return explainStored(ctx, o, do(ctx, c))
	})
}

// explainStored says what an error, which may be nil, means for the user.
func explainStored(ctx context.Context, o *meet.Options, err error) error {
	switch {
	case err == nil:
		return nil
	case account.TimedOut(ctx):
		return fmt.Errorf("no answer from %s within --timeout; check the network and the relay, and repeat the command", o.Address)
	case errors.Is(err, files.ErrUnsupported):
		return fmt.Errorf("the relay at %s stores no files, so links do not work there; %s; meanwhile, use sotto share with a code",
			o.Address, unsupported.Cause(err))
	case errors.Is(err, files.ErrDamaged), errors.Is(err, files.ErrNotFound), errors.Is(err, files.ErrOtherRelay):
		return errors.New(strings.TrimPrefix(err.Error(), "files: "))
	default:
		return o.Explain(ctx, err)
	}
}

// awaitTurns keeps --timeout from ending a transfer that waits for its turn at a relay that still answers.
func awaitTurns(ctx context.Context, o *meet.Options, c *client.Client) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for retry.Sleep(ctx, o.Timeout/4) {
			if _, err := c.Capabilities(ctx); err == nil {
				o.Watchdog.Answered()
			}
		}
	}()
	return stop
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// watched returns a reader that adds what it reads to the progress of l. It gives the Watchdog one limit
// during each read, and another after it.
func watched(o *meet.Options, l *link, r io.Reader, during, after time.Duration) io.Reader {
	return readerFunc(func(b []byte) (int, error) {
		o.Watchdog.Allow(during)
		defer o.Watchdog.Allow(after)
		n, err := r.Read(b)
		l.done.Add(int64(n))
		return n, err
	})
}

// eraseTime bounds an erasure that ends a command.
const eraseTime = 15 * time.Second

// erase erases a file, also after an interrupt.
func erase(ctx context.Context, c *client.Client, ref files.Ref) error {
	return eraseWith(ctx, func(ctx context.Context) error { return files.Erase(ctx, c, ref.Token()) })
}

func eraseWith(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), eraseTime)
	defer cancel()
	if err := request(ctx); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return errors.New("the relay does not answer")
}

const expiryLayout = "2006-01-02 15:04 MST"

func formatExpiry(ref files.Ref) string { return ref.Expires().Format(expiryLayout) }
