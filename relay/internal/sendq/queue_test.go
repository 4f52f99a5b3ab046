package sendq

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A fixture is a queue of four messages with a window of two, and the far end of its connection.
type fixture struct {
	Queue
	peer     transport.Conn
	counts   ledger.Ledger
	timedOut chan bool
}

func newFixture(o Options) *fixture {
	client, server := pipe.Options{Messages: 4}.New()
	f := &fixture{peer: client, timedOut: make(chan bool, 1)}
	f.Init(server, &Config{
		Encoder: f, Ledger: &f.counts, Budget: budget.New(1<<20, func() {}), WriteTimeout: time.Minute,
		Messages: 4, Bytes: 1 << 10, ControlBytes: 10, WindowMessages: 2, WindowBytes: 1 << 10,
	}, f)
	f.SetOptions(o)
	return f
}

func (f *fixture) WriteFailed(_ error, timedOut bool) { f.timedOut <- timedOut }
func (f *fixture) AwaitingAcks()                      {}

func (f *fixture) Render(buf []byte, _ uint8, m *msg.Message) (transport.Kind, []byte, error) {
	return transport.Binary, append(buf, m.Data...), nil
}

func idOf(text string) (id msg.ID) {
	copy(id[:], text)
	return id
}

func (f *fixture) send(text string) Result {
	return f.PushDirect(&msg.Message{ID: idOf(text), Data: []byte(text)}, Meta{})
}

// received flushes the queue and returns what the peer can read.
func (f *fixture) received() (texts []string) {
	f.Flush()
	_ = f.peer.SetReadDeadline(time.Now().Add(time.Second))
	for {
		_, data, err := f.peer.Read()
		if err != nil {
			return texts
		}
		texts = append(texts, string(data))
	}
}

func textsOf(left []Leftover) (texts []string) {
	for _, l := range left {
		texts = append(texts, string(l.Data))
	}
	return texts
}

func TestPushesThatFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(Options{})
		assert.Equal(t, []Result{NeedsFlush, NeedsFlush /* half full */, Pushed, Pushed, Full},
			[]Result{f.send("1"), f.send("2"), f.send("3"), f.send("4"), f.send("5")})
		assert.Equal(t, []string{"1", "2", "3", "4"}, f.received())
		assert.EqualValues(t, 4, f.counts.Count(ledger.Delivered))
		assert.Nil(t, f.pending, "an idle queue has no buffer")
	})
}

func TestRepliesPassAFullWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(Options{Acks: true})
		for _, text := range []string{"1", "2", "3"} {
			f.send(text)
		}
		f.PushControl(transport.Binary, []byte("reply"))
		assert.Equal(t, []string{"1", "2", "reply"}, f.received())
		found, flush := f.Acknowledge(msg.Address{}, idOf("1"))
		assert.True(t, found && flush)
		assert.Equal(t, []string{"3"}, f.received())
		f.send("4")
		assert.Equal(t, []string{"2", "3", "4"}, textsOf(f.Halt()))
		assert.Equal(t, Stopped, f.send("5"))
	})
}

func TestOneUnackedMessageHoldsOneBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(Options{Acks: true})
		f.send("never")
		f.received()
		for i := range 100 {
			f.send(fmt.Sprint(i))
			require.Equal(t, []string{fmt.Sprint(i)}, f.received())
			f.Acknowledge(msg.Address{}, idOf(fmt.Sprint(i)))
		}
		assert.Len(t, f.window.batches, 1)
	})
}

// A message that is acknowledged while its copy is being stored is deleted from the inbox afterwards.
func TestSpillCopiesWhatWasWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(Options{Acks: true})
		f.send("written")
		f.received()
		f.send("pending")
		left := f.Spill()
		require.Equal(t, []string{"written", "pending"}, textsOf(left))
		assert.Empty(t, f.received())
		f.Acknowledge(msg.Address{}, idOf("written"))
		assert.Equal(t, Written, f.Entries().Stored(&left[0], 7))
		assert.Equal(t, TakenBack, f.Entries().Stored(&left[1], 8))
		assert.Equal(t, []uint64{7}, f.Entries().TakeDelivered())
		assert.False(t, f.Entries().Outstanding())
	})
}

func TestOldestPublicationsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, filter := newFixture(Options{}), msg.Address{Name: "#"}
		f.send("direct")
		for i := range 5 {
			p := Publication{Message: &msg.Message{Data: fmt.Append(nil, i)}}
			f.PushPublication(&p, filter, false)
			p.Reset()
		}
		assert.Equal(t, []Gap{{Name: filter}}, f.NewGaps())
		assert.Empty(t, f.NewGaps())
		assert.Equal(t, []string{"direct", "2", "3", "4"}, f.received())
	})
}

func TestFrozenPeerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(Options{})
		for i := range 5 {
			f.send(fmt.Sprint(i))
			f.Flush()
		}
		assert.True(t, <-f.timedOut)
		assert.Equal(t, []string{"4"}, textsOf(f.Halt()))
	})
}

// The ledger may lag behind only while a flush is due.
func TestLedgerIsCurrentWithoutAPendingFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(Options{Acks: true})
		for _, text := range []string{"1", "2", "3"} {
			f.send(text)
		}
		assert.Equal(t, []string{"1", "2"}, f.received())
		assert.Equal(t, Pushed, f.send("4"), "it waits for the window")
		assert.EqualValues(t, 4, f.counts.Count(ledger.Queued))

		for _, pair := range [][]string{{"1", "2"}, {"3", "4"}} {
			_, flush := f.Acknowledge(msg.Address{}, idOf(pair[0]))
			assert.True(t, flush)
			f.Acknowledge(msg.Address{}, idOf(pair[1]))
			f.received()
		}
		assert.EqualValues(t, 4, f.counts.Count(ledger.Delivered))

		f.send("5")
		assert.Len(t, f.Spill(), 1)
		assert.EqualValues(t, 1, f.counts.Count(ledger.Queued))
		f.send("6")
		assert.Len(t, f.Halt(), 1)
		assert.EqualValues(t, 2, f.counts.Count(ledger.Queued))
	})
}

func TestUnackedMessagesDoNotHoldLargeBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(Options{Acks: true})
		f.window.maxMessages = 100
		const size = 64 << 10
		var want []string
		for i := range 20 {
			f.pending = &batch{buf: make([]byte, 0, size)} // as from the pool, after a burst
			want = append(want, fmt.Sprint("a", i), fmt.Sprint("b", i))
			f.send(want[2*i])
			f.send(want[2*i+1])
			require.Equal(t, want[2*i:], f.received())
		}
		held := 0
		for _, b := range f.window.batches {
			held += cap(b.buf)
		}
		assert.Less(t, held, (maxRoomyBatches+1)*size)
		found, _ := f.Acknowledge(msg.Address{}, idOf(want[39]))
		assert.True(t, found)
		assert.Equal(t, want[:39], textsOf(f.Halt()))
	})
}

func TestSmallPublicationDoesNotHoldLargeBuffer(t *testing.T) {
	f := newFixture(Options{})
	for range 100 { // the pool may lose a buffer
		large := Publication{Message: &msg.Message{Data: make([]byte, 60_000)}}
		large.encodeFor(&f.Queue)
		large.Reset()
		small := Publication{Message: &msg.Message{Data: make([]byte, minSharedBytes)}}
		require.LessOrEqual(t, cap(small.encodeFor(&f.Queue).buffer.data), 4*minSharedBytes)
	}
}

func TestMessagesWaitInWhatTheWindowLeavesUnused(t *testing.T) {
	for name, c := range map[string]struct {
		options            Options
		windowBytes, waits int
	}{
		"no window":         {Options{}, 10_000, 4},
		"full window":       {Options{Acks: true}, 500, 4},
		"room for two":      {Options{Acks: true}, 1000, 6},
		"twice at the most": {Options{Acks: true}, 10_000, 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(c.options)
			f.config.Messages, f.config.Bytes, f.window.maxBytes = 100, 1000, c.windowBytes
			text := strings.Repeat("x", 250)
			f.send(text)
			f.send(text)
			require.Len(t, f.received(), 2)
			waits := 0
			for f.send(text).OK() {
				waits++
			}
			assert.Equal(t, c.waits, waits, name)
		})
	}
}
