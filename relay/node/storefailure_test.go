package node

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

var errDevice = errors.New("input/output error")

// A fault makes one method of a store fail.
type fault struct{ method atomic.Value }

func (f *fault) hits(method string) bool { return f.method.Load() == method }

type faultyInbox struct {
	inbox.Store
	*fault
}

func (s faultyInbox) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	if s.hits("Put") {
		done(inbox.Result{Err: errDevice})
		return
	}
	s.Store.Put(ctx, e, q, done)
}

func (s faultyInbox) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	if s.hits("Entries") {
		return func(yield func(*inbox.Entry, error) bool) { yield(nil, errDevice) }
	}
	return s.Store.Entries(ctx, to, from)
}

type faultyState struct {
	inbox.State
	*fault
}

func (s faultyState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.hits("State.Put") {
		return errDevice
	}
	return s.State.Put(ctx, bucket, key, value)
}

func TestFailuresOfTheStoreAreLogged(t *testing.T) {
	type use func(context.Context, *client.Client) error
	send := func(ctx context.Context, c *client.Client) error {
		_, err := c.Send(ctx, c.Key(), client.Text("hello"), client.Until(client.Stored))
		return err
	}
	newGroup := func(ctx context.Context, c *client.Client) error {
		g, err := c.NewGroup(ctx)
		if err != nil {
			return err
		}
		_, err = history.Open(ctx, g, "chat", nil)
		return err
	}
	block := func(ctx context.Context, c *client.Client) error { return c.Block(ctx, testenv.Identity(t).Public()) }
	for name, c := range map[string]struct {
		method string
		use    use
	}{"letter": {"Put", send}, "roster": {"Put", newGroup}, "block": {"State.Put", block}, "login": {"Entries", nil}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log logBuffer
				f := new(fault)
				store := testStore{faultyInbox{inbox.NewMemory(nil), f}, faultyState{inbox.NewMemoryState(nil), f}}
				n := start(t, Config{Store: store, Logger: slog.New(slog.NewTextHandler(&log, nil))})
				if c.use == nil {
					f.method.Store(c.method)
				}
				user, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: n.Dialer("brep"), Logger: quiet})
				require.NoError(t, err)
				defer user.Close()
				time.Sleep(time.Second)
				if c.use != nil {
					f.method.Store(c.method)
					for range 3 {
						ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
						require.Error(t, c.use(ctx, user))
						cancel()
					}
				}
				require.Equal(t, 1, strings.Count(log.String(), errDevice.Error()), log.String())

				f.method.Store("")
				require.NotContains(t, log.String(), "no call of the store has failed")
				time.Sleep(5 * time.Minute)
				require.Equal(t, 1, strings.Count(log.String(), "no call of the store has failed"), log.String())
			})
		})
	}
}

// An unlistableState cannot list one bucket before a time.
type unlistableState struct {
	inbox.State
	bucket string
	until  time.Time
}

func (s unlistableState) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	if strings.Contains(bucket, s.bucket) && time.Now().Before(s.until) {
		return func(yield func(inbox.Item, error) bool) { yield(inbox.Item{}, errDevice) }
	}
	return s.State.Range(ctx, bucket, from)
}

func TestLoginWaitsUntilEveryTableHasBeenRead(t *testing.T) {
	for _, bucket := range []string{"bans", "retained", "record", "block", "contact"} {
		synctest.Test(t, func(t *testing.T) {
			var log logBuffer
			state := unlistableState{inbox.NewMemoryState(nil), bucket, time.Now().Add(5 * time.Second)}
			n := start(t, Config{Store: testStore{inbox.NewMemory(nil), state}, Logger: log.logger()})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c, err := client.New(ctx, &client.Config{Identity: testenv.Identity(t), Dial: n.Dialer("brep"), Logger: quiet})
			require.NoError(t, err, bucket)
			defer c.Close()
			require.False(t, time.Now().Before(state.until), bucket)
			require.Equal(t, 1, strings.Count(log.String(), errDevice.Error()), log.String())
		})
	}
}
