package transfer

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// TestFileSender: a sender goes back when it is told to, but not for ever, and is
// not led astray by nonsense.
func TestFileSender(t *testing.T) {
	testenv.Medium(t)
	skipInRace(t)
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		a := r.receiver(testenv.NumberedIdentity(1), nil)
		h := r.hand(t, bob, a.key)
		data := content(40 * part)
		p := &probe{ReaderAt: bytes.NewReader(data)}
		f := Source{Name: "a", Size: int64(len(data)), Content: p, Transfer: h.id}
		end := layout{f.Size, FirstPartSize}.offset

		send := func() (wait func() error) {
			wait = background(t.Context(), a, bob.Public(), f)
			synctest.Wait()
			require.EqualValues(t, FirstPartSize, p.latest())
			return wait
		}
		wait := send()
		h.control(filepart.Control{Op: filepart.Accept})
		require.Equal(t, end(16), p.latest(), "a window from nothing")
		h.control(filepart.Control{Op: filepart.Have, Have: 10})
		require.Equal(t, end(27), p.latest())
		h.control(filepart.Control{Op: filepart.Have, Have: 4})
		require.Equal(t, end(21), p.latest())
		h.control(filepart.Control{Op: filepart.Accept})
		require.EqualValues(t, FirstPartSize, p.latest(), "the offer again, and no more")
		h.control(filepart.Control{Op: filepart.Have, Have: 30})
		require.Equal(t, end(41), p.latest())
		h.control(filepart.Control{Op: filepart.Have, Have: 1 << 31})
		require.NoError(t, wait(), "it says that it has all")

		for _, say := range []filepart.Control{{Op: filepart.Accept}, {Op: filepart.Have, Have: 3}} {
			wait = send()
			for range 2 + maxRewinds + maxRewinds {
				h.control(say)
			}
			require.Equal(t, ErrStalled, wait())
		}

		wait = send()
		h.control(filepart.Control{Op: filepart.Accept})
		time.Sleep(6 * 24 * time.Hour)
		h.control(filepart.Control{Op: filepart.Have, Have: 10})
		time.Sleep(6 * 24 * time.Hour)
		before := time.Now()
		require.Equal(t, ErrStalled, wait())
		require.InDelta(t, 24*time.Hour, time.Since(before), float64(time.Minute))
	})
}

// TestFileReminder: a receiver that says no more, as one that was killed before what
// it said was sent, gets the offer again; one that is away, once.
func TestFileReminder(t *testing.T) {
	skipInRace(t)
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		a := r.receiver(testenv.NumberedIdentity(1), nil)
		h := r.hand(t, bob, a.key)
		data := content(40 * part)
		p := &probe{ReaderAt: bytes.NewReader(data)}
		wait := background(t.Context(), a, bob.Public(), Source{Name: "a", Size: int64(len(data)), Content: p, Transfer: h.id})
		synctest.Wait()
		h.control(filepart.Control{Op: filepart.Have, Have: 3})
		window := layout{int64(len(data)), FirstPartSize}.offset(20)
		require.Equal(t, window, p.latest())
		time.Sleep(reminderBackoff.Min - time.Second)
		require.Equal(t, window, p.latest())
		time.Sleep(time.Minute)
		require.EqualValues(t, FirstPartSize, p.latest(), "the offer")
		sent := a.sent.Load()
		time.Sleep(24 * time.Hour)
		require.LessOrEqual(t, a.sent.Load(), sent)
		h.control(filepart.Control{Op: filepart.Have, Have: 3})
		require.Equal(t, window, p.latest(), "once more what followed")
		require.Zero(t, a.out.active[key{bob.Public(), h.id}].rewinds)
		h.control(filepart.Control{Op: filepart.Have, Have: 100})
		require.NoError(t, wait())
	})
}

func TestFinishedTransfersLeaveNothingBehind(t *testing.T) {
	testenv.Medium(t)
	run(t, func(t *testing.T, r *network) {
		a, b := r.receiver(testenv.NumberedIdentity(1), nil), r.receiver(testenv.NumberedIdentity(2), nil)
		data := content(40 * part)
		require.NoError(t, a.sendFile(t.Context(), b.key, source("whole", data)))

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f := source("cancelled", data)
		f.Transfer, f.Progress = [16]byte{1}, func(int64) { cancel() }
		require.ErrorIs(t, a.sendFile(ctx, b.key, f), context.Canceled)
		synctest.Wait()
		e, _ := b.last()
		require.Equal(t, ErrCancelled, e.Err)
		b.has("whole", data)
		require.Empty(t, a.out.active)
		require.Empty(t, a.out.slots)
		require.Empty(t, b.in.active)
	})
}

// A slowLink takes a varying time to seal each part.
type slowLink struct {
	*node
	mu            sync.Mutex
	calls         int
	sealing, most int
}

func (l *slowLink) SendPart(ctx context.Context, to crypto.PublicKey, c crypto.Content, o PartOptions) (Sent, error) {
	l.mu.Lock()
	l.calls++
	l.sealing++
	l.most = max(l.most, l.sealing)
	duration := time.Duration(5-l.calls%5) * time.Millisecond
	l.mu.Unlock()
	time.Sleep(duration)
	l.mu.Lock()
	l.sealing--
	l.mu.Unlock()
	return l.node.SendPart(ctx, to, c, o)
}

func TestPartsAreSealedConcurrentlyAndSentInOrder(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		a, b := r.receiver(testenv.NumberedIdentity(1), nil), r.receiver(testenv.NumberedIdentity(2), nil)
		courier := &slowLink{node: a}
		a.out.courier = courier
		data := content(FirstPartSize + 20*part)
		require.NoError(t, a.sendFile(t.Context(), b.key, source("a", data)))
		b.has("a", data)
		require.Equal(t, MaxInFlight, courier.most)
		require.Equal(t, 21, courier.calls, "a part out of order would have been sent again")
	})
}
