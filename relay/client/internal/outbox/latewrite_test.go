package outbox

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

var errDisk = errors.New("the disk has failed")

// A gatedState has puts that last until the test ends them.
type gatedState struct {
	inbox.State
	puts    atomic.Int32
	results chan error // a put takes effect even if it fails

	deleteTime time.Duration
	deleteErr  error
}

func (s *gatedState) Delete(ctx context.Context, bucket, key string) error {
	time.Sleep(s.deleteTime)
	if s.deleteErr != nil {
		return s.deleteErr
	}
	return s.State.Delete(ctx, bucket, key)
}

func (s *gatedState) Put(ctx context.Context, bucket, key string, value []byte) error {
	s.puts.Add(1)
	select {
	case err := <-s.results:
		return errors.Join(err, s.State.Put(ctx, bucket, key, value))
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A lateRig is an Outbox with a journal, connected to a durable relay.
type lateRig struct {
	*Outbox
	t     *testing.T
	state *gatedState
	store *store.Store
}

func withLateRig(t *testing.T, name string, f func(*testing.T, *lateRig)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			ignore := func(crypto.PublicKey, Receipt, error) {}
			limit := Load{100, 1 << 20}
			r := &lateRig{Outbox: newOutbox(Config{MaxPending: limit, MaxKept: limit, Settled: ignore, Revoked: ignore}), t: t}
			r.state = &gatedState{State: inbox.NewMemoryState(nil), results: make(chan error)}
			r.store = &store.Store{State: r.state, Identity: testenv.Identity(t)}
			require.NoError(t, r.Restore(t.Context(), r.store))
			r.Rewind(true)
			defer r.CloseJournal()
			defer r.Close(io.EOF, false)
			f(t, r)
		})
	})
}

// A lateCall is a running Send.
type lateCall struct {
	id      [16]byte
	cancel  context.CancelFunc
	ended   atomic.Bool
	receipt Receipt
	err     error
}

func (r *lateRig) send(id byte, options ...func(*Message)) *lateCall {
	m := message(id, 0)
	m.Frame.Flags = frame.FlagReceipt
	m.Frame.Sender = r.store.Identity.Public()
	for _, set := range options {
		set(m)
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	c := &lateCall{id: m.Frame.ID, cancel: cancel}
	go func() {
		defer c.ended.Store(true)
		c.err = r.Enqueue(ctx, m)
		if c.err == nil && m.Awaited {
			c.receipt, c.err = r.Await(ctx, m)
		}
	}()
	synctest.Wait()
	return c
}

func noWait(m *Message) { m.Awaited = false }

func keyed(m *Message) { m.Keyed = true }

func (c *lateCall) hasEnded() bool {
	synctest.Wait()
	return c.ended.Load()
}

func (r *lateRig) requireResult(c *lateCall, status Status, err error) {
	r.t.Helper()
	require.True(r.t, c.hasEnded())
	require.ErrorIs(r.t, c.err, err)
	require.Equal(r.t, status, c.receipt.Status)
}

func (r *lateRig) puts() int {
	synctest.Wait()
	return int(r.state.puts.Load())
}

// endPuts ends the running puts.
func (r *lateRig) endPuts(err error) {
	for {
		synctest.Wait()
		select {
		case r.state.results <- err:
		default:
			return
		}
	}
}

// left returns what the next client would send.
func (r *lateRig) left() []store.Entry {
	synctest.Wait()
	_, entries, err := r.store.OpenJournal(r.t.Context())
	require.NoError(r.t, err)
	return entries
}

func (r *lateRig) leftIDs() (ids []byte) {
	for _, e := range r.left() {
		ids = append(ids, e.Frame.ID[0])
	}
	return ids
}

func TestStoredLetterIsNeverWritten(t *testing.T) {
	for name, status := range map[string]Status{"stored": Stored, "read": Read} {
		withLateRig(t, name, func(t *testing.T, r *lateRig) {
			c := r.send(1)
			require.NotNil(t, r.pop())
			time.Sleep(writeDelay - 1)
			r.Confirm(c.id, status)
			r.requireResult(c, status, nil)
			time.Sleep(time.Minute)
			r.Disconnect()
			require.Zero(t, r.puts())
		})
	}
}

func TestOtherLettersAreWrittenFirst(t *testing.T) {
	for name, send := range map[string]func(*lateRig){
		"NoWait":      func(r *lateRig) { r.send(1, noWait) },
		"until read":  func(r *lateRig) { r.send(1, func(m *Message) { m.Until = Read }) },
		"offline":     func(r *lateRig) { r.Disconnect(); r.send(1) },
		"not durable": func(r *lateRig) { r.Rewind(false); r.send(1) },
	} {
		withLateRig(t, name, func(t *testing.T, r *lateRig) {
			send(r)
			require.Equal(t, 1, r.puts())
			require.Nil(t, r.pop())
			r.endPuts(nil)
			require.NotNil(t, r.pop())
		})
	}
}

func TestUnconfirmedLetterIsWritten(t *testing.T) {
	for name, cause := range map[string]func(*lateRig){
		"after the delay":          func(*lateRig) { time.Sleep(writeDelay) },
		"without a connection":     (*lateRig).Disconnect,
		"at the end of the client": func(r *lateRig) { r.Close(io.EOF, false) },
	} {
		withLateRig(t, name, func(t *testing.T, r *lateRig) {
			deadline := time.Now().Add(time.Hour)
			r.send(1, func(m *Message) { m.Deadline = deadline })
			r.send(2)
			cause(r)
			require.Equal(t, 2, r.puts())
			r.endPuts(nil)
			require.Equal(t, []byte{1, 2}, r.leftIDs())
			require.True(t, deadline.Equal(r.left()[0].Deadline))
		})
	}
}

func TestLaterLetterWritesTheEarlierOnes(t *testing.T) {
	withLateRig(t, "NoWait", func(t *testing.T, r *lateRig) {
		r.send(1)
		r.send(2, func(m *Message) { m.To = crypto.PublicKey{1} })
		later := r.send(3, noWait)
		require.Equal(t, 2, r.puts(), "the letter to another recipient stays unwritten")
		r.endPuts(nil)
		r.requireResult(later, Queued, nil)
		require.Equal(t, []byte{1, 3}, r.leftIDs())
	})
	withLateRig(t, "it waits for them", func(t *testing.T, r *lateRig) {
		r.send(1)
		time.Sleep(writeDelay)
		synctest.Wait()
		results := r.state.results // the first put has this channel
		r.state.results = make(chan error)
		later := r.send(2, noWait)
		r.endPuts(nil)
		require.False(t, later.hasEnded())
		results <- nil
		r.requireResult(later, Queued, nil)
	})
}

func TestSuccessWithoutStoredWaitsForTheWrite(t *testing.T) {
	for name, confirm := range map[string]func(*lateRig, [16]byte) Status{
		"handed": func(r *lateRig, id [16]byte) Status {
			r.Confirm(id, Handed)
			return Handed
		},
		"stored by a relay in memory": func(r *lateRig, id [16]byte) Status {
			r.Disconnect()
			r.Rewind(false)
			r.Confirm(id, Stored)
			return Stored
		},
	} {
		withLateRig(t, name, func(t *testing.T, r *lateRig) {
			c := r.send(1, keyed)
			r.pop()
			status := confirm(r, c.id)
			repeats := []*lateCall{r.send(1, keyed), r.send(1, keyed, noWait)}
			require.Equal(t, 1, r.puts(), "without waiting for writeDelay")
			require.False(t, c.hasEnded() || repeats[0].hasEnded() || repeats[1].hasEnded())
			r.endPuts(nil)
			r.requireResult(c, status, nil)
			r.requireResult(repeats[0], status, nil)
			r.requireResult(repeats[1], Queued, nil)
			require.Equal(t, []byte{1}, r.leftIDs())
		})
	}
}

func TestErrorOfCloseWaitsForTheWrite(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*lateRig)
		want error
	}{
		"written": {func(r *lateRig) { r.endPuts(nil) }, io.EOF},
		"failed":  {func(r *lateRig) { r.endPuts(errDisk) }, errDisk},
		"stuck":   {func(*lateRig) { time.Sleep(store.Timeout) }, store.ErrFailed},
	} {
		withLateRig(t, name, func(t *testing.T, r *lateRig) {
			first, repeat := r.send(1, keyed), r.send(1, keyed)
			r.Close(io.EOF, false)
			require.False(t, first.hasEnded() || repeat.hasEnded())
			c.end(r)
			r.requireResult(first, Queued, c.want)
			r.requireResult(repeat, Queued, c.want)
		})
	}
}

func TestEndedLetterLeavesNoRecord(t *testing.T) {
	for name, c := range map[string]struct {
		end    func(*lateRig, *lateCall)
		status Status
		err    error
	}{
		"stored":    {func(r *lateRig, c *lateCall) { r.Confirm(c.id, Stored) }, Stored, nil},
		"refused":   {func(r *lateRig, c *lateCall) { r.Refuse(c.id, io.ErrNoProgress) }, Queued, io.ErrNoProgress},
		"withdrawn": {func(_ *lateRig, c *lateCall) { c.cancel() }, Queued, context.Canceled},
	} {
		for when, delay := range map[string]time.Duration{" before the write": 0, " during the write": writeDelay} {
			withLateRig(t, name+when, func(t *testing.T, r *lateRig) {
				call := r.send(1)
				r.pop()
				time.Sleep(delay)
				puts := r.puts()
				c.end(r, call)
				if c.err == io.ErrNoProgress && delay > 0 {
					require.False(t, call.hasEnded(), "a crash could still leave its record")
					r.endPuts(nil)
				}
				r.requireResult(call, c.status, c.err)
				r.Close(io.EOF, false)
				r.endPuts(nil)
				r.CloseJournal()
				require.Equal(t, puts, r.puts())
				require.Empty(t, r.left())
			})
		}
	}
}

func TestRefusalWaitsUntilTheLetterIsErased(t *testing.T) {
	for name, deleteErr := range map[string]error{"erased": nil, "or the Store has failed": errDisk} {
		withLateRig(t, name, func(t *testing.T, r *lateRig) {
			r.store.Failed = func(string, error) {}
			r.state.deleteTime, r.state.deleteErr = time.Second, deleteErr
			call := r.send(1)
			r.pop()
			time.Sleep(writeDelay)
			r.endPuts(nil)
			r.Refuse(call.id, io.ErrNoProgress)
			require.False(t, call.hasEnded())
			require.Len(t, r.left(), 1)

			time.Sleep(time.Second)
			r.requireResult(call, Queued, io.ErrNoProgress)
			require.Equal(t, deleteErr == nil, len(r.left()) == 0)
		})
	}
}

func TestLateWriteFails(t *testing.T) {
	withLateRig(t, "so does the letter", func(t *testing.T, r *lateRig) {
		c := r.send(1)
		r.pop()
		r.Confirm(c.id, Handed)
		r.endPuts(errDisk)
		r.requireResult(c, Queued, errDisk)
		require.Empty(t, r.left())
		r.Rewind(true)
		require.Nil(t, r.pop())
	})
}

func TestUnwrittenLetterIsResealed(t *testing.T) {
	withLateRig(t, "the new copy is written first", func(t *testing.T, r *lateRig) {
		c := r.send(1)
		again := &Message{Frame: r.pop().Frame, Made: time.Now()}
		again.Frame.Flags |= frame.FlagStore
		go func() { _ = r.Replace(t.Context(), again) }()
		require.Equal(t, 1, r.puts())
		require.Nil(t, r.pop())
		r.endPuts(nil)
		require.Equal(t, again, r.pop())
		r.Confirm(c.id, Stored)
		r.requireResult(c, Stored, nil)
		require.Equal(t, again.Frame.Flags, r.left()[0].Frame.Flags)
	})
}
