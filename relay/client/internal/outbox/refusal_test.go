package outbox

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/cause"
)

// newPatient returns an Outbox at a durable relay, with the default times.
func newPatient(t *testing.T, cfg Config) *Outbox {
	cfg.MaxPending = Load{100, 1 << 20}
	cfg.MaxKept = Load{100, 1 << 20}
	cfg.LetterRetry = RetryTime
	o := newOutbox(cfg)
	t.Cleanup(func() { o.Close(io.EOF, false) })
	o.Rewind(true)
	return o
}

// inFlightToReader returns an Outbox with three letters in flight to a recipient that is reading.
func inFlightToReader(t *testing.T) (o *Outbox, letters []*Message) {
	o = newPatient(t, Config{})
	for id := range byte(3) {
		m := message(id+1, 0)
		require.NoError(t, o.Enqueue(t.Context(), m))
		require.Same(t, m, o.pop())
		letters = append(letters, m)
	}
	o.NoteConnected(letters[0].Frame.ID, true)
	return o, letters
}

func TestRefusedLettersAreSentOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, letters := inFlightToReader(t)
		for _, m := range letters {
			o.Refuse(m.Frame.ID, cause.ErrQuota)
		}
		other := message(9, 0)
		other.To = crypto.PublicKey{1}
		require.NoError(t, o.Enqueue(t.Context(), other))
		require.Same(t, other, o.pop(), "another recipient does not wait")
		o.Confirm(other.Frame.ID, Read)
		require.Nil(t, o.pop())

		m, err := o.Next(t.Context())
		require.NoError(t, err)
		require.Same(t, letters[0], m)
		o.Rewind(true)
		for _, m := range letters {
			require.Same(t, m, o.pop())
			require.Nil(t, o.pop())
			o.Confirm(m.Frame.ID, Stored)
		}
		require.Zero(t, o.pending)
		require.Zero(t, o.held)
	})
}

func TestAwaitedLettersFailWhenReadingStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, letters := inFlightToReader(t)
		for _, m := range letters {
			o.Refuse(m.Frame.ID, cause.ErrQuota)
		}
		time.Sleep(readingTime)
		for _, m := range letters {
			o.Refuse(o.pop().Frame.ID, cause.ErrQuota)
			_, err := o.Await(t.Context(), m)
			require.Equal(t, cause.ErrQuota, err)
		}
		require.Zero(t, o.held)
	})
}

func TestIdleLanesAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newPatient(t, Config{})
		for i := range 3 * minSweep {
			m := message(1, 0)
			m.To = crypto.PublicKey{byte(i), byte(i >> 8)}
			require.NoError(t, o.Enqueue(t.Context(), m))
			o.Confirm(o.pop().Frame.ID, Stored)
			time.Sleep(time.Second)
		}
		require.LessOrEqual(t, len(o.lanes), minSweep)
	})
}

// storeUntilBlocked returns how many letters are admitted without a wait, if each gets the given receipt at once.
func storeUntilBlocked(o *Outbox, s Status, isReading bool) (n int) {
	for ; n < 2000; n++ {
		m := message(byte(n), 0)
		m.Frame.ID[1] = byte(n >> 8)
		m.settled = make(chan struct{})
		if blocked, _ := o.tryAdd(&admission{m: m}); blocked != nil {
			break
		}
		o.pop()
		if isReading {
			o.NoteConnected(m.Frame.ID, true)
		}
		o.Confirm(m.Frame.ID, s)
	}
	return n
}

func TestFlowControl(t *testing.T) {
	for _, c := range []struct {
		receipt   Status
		isReading bool
		want      int
	}{{Handed, false, 984}, {Handed, true, 256}, {Stored, true, 984}, {Stored, false, 2000}} {
		o := newPatient(t, Config{})
		o.cfg.MaxKept.Messages = 2000
		require.Equal(t, c.want, storeUntilBlocked(o, c.receipt, c.isReading), "%+v", c)
	}
}

// Read receipts are lost with a connection, so the unread letters may all have been read.
func TestOneLetterPassesAfterAReconnect(t *testing.T) {
	o := newPatient(t, Config{})
	storeUntilBlocked(o, Stored, true)
	o.Rewind(true)
	require.Equal(t, 1, storeUntilBlocked(o, Stored, true))
}

func TestReadReceiptThatOvertakesStoredKeepsThePace(t *testing.T) {
	for _, isAbandoned := range []bool{false, true} {
		o, letters := inFlightToReader(t)
		first := letters[0]
		if isAbandoned {
			o.Fail(first.Frame.ID, ErrDeadline)
		}
		o.NoteConsumed(first.To, first.Frame.ID)
		o.Confirm(first.Frame.ID, Read)
		next := message(4, 0)
		require.NoError(t, o.Enqueue(t.Context(), next))
		require.Same(t, next, o.pop(), "it does not wait for the receipts of the other two; abandoned: %v", isAbandoned)
	}
}

func TestOnlyTheNextSenderIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const senders = 200
		var looks atomic.Int64
		o := newPatient(t, Config{})
		o.SetQuota(Load{Messages: 4})
		var running sync.WaitGroup
		for id := range byte(senders) {
			running.Go(func() {
				m := message(id, 0)
				assert.NoError(t, o.Enqueue(countingContext{t.Context(), &looks}, m))
			})
		}
		for range senders {
			m, err := o.Next(t.Context())
			require.NoError(t, err)
			o.NoteConnected(m.Frame.ID, true)
			o.Confirm(m.Frame.ID, Stored)
			synctest.Wait()
			o.NoteConsumed(m.To, m.Frame.ID)
			synctest.Wait()
		}
		running.Wait()
		require.Less(t, looks.Load(), int64(10*senders))
	})
}

// A countingContext counts how often somebody begins to wait with it.
type countingContext struct {
	context.Context
	waits *atomic.Int64
}

func (c countingContext) Done() <-chan struct{} {
	c.waits.Add(1)
	return c.Context.Done()
}

// TestRandomOutages checks that no letter fails or overtakes another, at a relay that refuses each out-of-turn letter once.
func TestRandomOutages(t *testing.T) {
	random := testenv.Rand(t)
	for range 50 {
		synctest.Test(t, func(t *testing.T) { simulateOutages(t, random) })
	}
}

func simulateOutages(t *testing.T, random *rand.Rand) {
	const letters = 60
	o := newPatient(t, Config{WaitsForRoom: true, Settled: func(_ crypto.PublicKey, _ Receipt, err error) { assert.NoError(t, err) }})
	var (
		answers []func() // on their way to the client, in any order
		stored  []byte
		told    = make(map[byte]bool)
		queued  byte
		outage  error
	)
	for step := 0; queued < letters || o.all.Len() > 0; step++ {
		require.Less(t, step, 100_000, "the outbox is stuck")
		switch action := random.IntN(20); {
		case action == 0:
			outage = []error{nil, nil, cause.ErrQuota, cause.ErrTemporary}[random.IntN(4)]
		case action == 1:
			time.Sleep(time.Second)
			synctest.Wait()
		case action < 6 && queued < letters:
			m := message(queued+1, 0)
			m.Awaited = false
			m.settled = make(chan struct{})
			blocked, err := o.tryAdd(&admission{m: m})
			require.NoError(t, err)
			if blocked == nil {
				queued++
			}
		case action < 14:
			m := o.pop()
			if m == nil {
				continue
			}
			id, refusal := m.Frame.ID, outage
			switch {
			case int(id[0]) > len(stored)+1 && !told[id[0]]:
				answers = append(answers, func() { o.Defer(id, cause.ErrTemporary) })
			case refusal != nil:
				answers = append(answers, func() { o.Refuse(id, refusal) })
			default:
				stored = append(stored, id[0])
				answers = append(answers, func() { o.Confirm(id, Stored) })
			}
			told[id[0]] = true
		case len(answers) > 0:
			i := random.IntN(len(answers))
			answers[i]()
			answers = slices.Delete(answers, i, i+1)
		}
	}
	require.IsIncreasing(t, stored)
	require.Len(t, stored, letters)
	require.Zero(t, o.pending)
	require.Zero(t, o.held)
}
