package outbox

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
)

var errFull = errors.New("full")

// inFlightToReader returns an Outbox with three letters in flight to a recipient that is reading.
func inFlightToReader(t *testing.T) (o *Outbox, letters []*Message) {
	o = New(Config{MaxPending: Load{3, 1000}, MaxKept: Load{10, 10_000}})
	t.Cleanup(func() { o.Close(io.EOF) })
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
			o.Refuse(m.Frame.ID, errFull)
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
		require.Zero(t, o.kept)
	})
}

func TestOvertakenLetterFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, letters := inFlightToReader(t)
		o.Refuse(letters[0].Frame.ID, errFull)
		o.Confirm(letters[1].Frame.ID, Stored)
		o.Refuse(letters[2].Frame.ID, errFull)
		_, err := o.Await(t.Context(), letters[0])
		require.Equal(t, errFull, err)
		o.NoteConsumed(letters[0].To, [16]byte{})
		require.Same(t, letters[2], o.pop())
	})
}

func TestHeldLettersFailWhenReadingStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, letters := inFlightToReader(t)
		for _, m := range letters {
			o.Refuse(m.Frame.ID, errFull)
		}
		time.Sleep(patience)
		o.Refuse(o.pop().Frame.ID, errFull)
		for _, m := range letters {
			_, err := o.Await(t.Context(), m)
			require.Equal(t, errFull, err)
		}
		require.Empty(t, o.lanes.to)
		require.Zero(t, o.kept)
	})
}

func TestIdleLanesAreForgotten(t *testing.T) {
	ls, now := lanes{quota: defaultQuota, to: map[laneKey]*lane{}}, time.Now()
	for i := range 10 * minSweep {
		m := message(1, 0)
		m.To, now = crypto.PublicKey{byte(i), byte(i >> 8)}, now.Add(time.Second)
		ls.add(m, now)
		ls.leave(m)
	}
	require.LessOrEqual(t, len(ls.to), minSweep)
}

func TestWindows(t *testing.T) {
	for _, c := range []struct {
		receipt Status
		reading bool
		want    int
	}{{Handed, false, 984}, {Handed, true, 256}, {Stored, true, 16}, {Stored, false, 2000}} {
		ls, now, n := lanes{quota: defaultQuota, to: map[laneKey]*lane{}}, time.Now(), 0
		for m := message(1, 0); n < 2000 && (n == 0 || m.lane.wait(m, ls.quota, false, now) == 0); n++ {
			ls.add(m, now)
			if c.reading {
				m.lane.heard(true, now)
			}
			m.lane.accepted(m, c.receipt, now)
		}
		require.Equal(t, c.want, n, "%+v", c)
	}
}

// Read receipts are lost with a connection, so the unread letters may all have been read.
func TestReconnectsDoNotPostponeTheProbe(t *testing.T) {
	ls, now, m := lanes{quota: defaultQuota, to: map[laneKey]*lane{}}, time.Now(), message(1, 0)
	for m.lane == nil || m.lane.wait(m, ls.quota, false, now) == 0 {
		ls.add(m, now)
		m.lane.heard(true, now)
	}
	ls.reconnected(now)
	require.Zero(t, m.lane.wait(m, ls.quota, false, now))
	ls.add(m, now)
	require.Equal(t, probeInterval, m.lane.wait(m, ls.quota, false, now))
}
