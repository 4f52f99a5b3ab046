package protocol

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestSeededFaults(t *testing.T) {
	content := make([]byte, MaxMessage+100)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for _, seed := range testenv.Seeds(t, 12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			chance := float64(seed%4) * 0.03
			n := newNetwork(t, seed, faults{
				delay: 300 * time.Millisecond, loss: chance, reorder: chance, replay: 0.1, corrupt: chance / 2,
			})
			var messages [2][][]byte
			for side := range messages {
				for i := range 60 {
					messages[side] = append(messages[side], content[i:][:n.random.IntN(1<<n.random.IntN(19))])
				}
				messages[side][n.random.IntN(60)] = content[:MaxMessage]
			}
			var sent, received [2]int
			n.run(func() bool {
				for side, s := range n.ends {
					require.Nil(t, s.End())
					for sent[side] < 60 && n.random.IntN(4) > 0 && s.Write(nil, messages[side][sent[side]]) {
						if sent[side]++; sent[side] == 60 {
							s.CloseWrite()
						}
					}
					for s.Readable() && n.random.IntN(4) > 0 {
						require.True(t, bytes.Equal(messages[1-side][received[side]], s.ReadMessage()))
						received[side]++
					}
					require.LessOrEqual(t, max(len(s.in.buf.buf), len(s.out.buf.buf)), bufferSize)
					if n.random.IntN(200) == 0 {
						s.Probe()
					}
				}
				return n.ends[0].EOF() && n.ends[1].EOF()
			})
			require.Equal(t, [2]int{60, 60}, received)
		})
	}
}

func TestSlowLink(t *testing.T) {
	for _, size := range []int{20, 100_000} {
		n := newNetwork(t, 1, faults{delay: 100 * time.Millisecond, bandwidth: 8000})
		n.idle(time.Second)
		const total = 3_000_000
		n.transfer(total/(size+lengthSize), size)
		require.False(t, n.ends[0].out.congestion.lossy, "nothing was sent twice")
		require.Less(t, n.now.Sub(start), total/8000*time.Second*125/100, "the link was kept busy with data")
		require.Less(t, n.maxQueue, 5*time.Second, "other traffic does not wait long")
	}
}

func TestWindowGrowsToFillALongLink(t *testing.T) {
	n := newNetwork(t, 1, faults{delay: 50 * time.Millisecond, bandwidth: 10 << 20})
	n.transfer(30*16, 64<<10)
	require.Less(t, n.now.Sub(start), 4*time.Second, "30 MiB take 3 s")
}

func TestLossHalvesTheWindow(t *testing.T) {
	a, b := connect(t)
	a.Write(nil, make([]byte, 20_000))
	lost := next(a, start)
	require.NoError(t, b.Receive(start, next(a, start)))
	require.True(t, b.Ready(), "a gap is reported at once")
	require.NoError(t, a.Receive(start, next(b, start)))
	require.Equal(t, initialWindow/2, a.out.congestion.window)
	settle(t, start, a, b)
	require.Len(t, b.ReadMessage(), 20_000)
	require.ErrorIs(t, b.Receive(start, lost), ErrInvalid)
}

func TestWaitingMessagesShareARecord(t *testing.T) {
	a, b := connect(t)
	for range 100 {
		a.Write(nil, []byte("move"))
	}
	require.NoError(t, b.Receive(start, next(a, start)))
	require.False(t, a.Ready())
	require.Equal(t, 400, b.Read(make([]byte, 1000)))

	a.Write(nil, make([]byte, 5000))
	require.LessOrEqual(t, len(a.Next(start, nil, 1100)), 1100, "the relay's limit")
}

func TestCredit(t *testing.T) {
	n := newNetwork(t, 1, faults{delay: time.Millisecond})
	a, b := n.ends[0], n.ends[1]
	written := 0
	fill := func() {
		for a.Write(nil, make([]byte, 64<<10-lengthSize)) {
			written++
		}
	}
	n.run(func() bool { fill(); return n.now.Sub(start) > 10*time.Minute })
	require.Nil(t, a.End(), "a peer that answers but does not read is alive")
	require.Equal(t, 2*bufferSize/(64<<10), written)
	require.Equal(t, bufferSize, b.in.buf.len())

	n.run(func() bool { return a.answeredAt.Equal(n.now) })
	b.Read(make([]byte, bufferSize))
	require.NotNil(t, next(b, n.now), "this record with the new credit is lost")
	n.idle(maxProbeDelay + time.Second)
	require.True(t, a.Delivered(), "a probe has fetched it")
}

func TestKeyUpdate(t *testing.T) {
	n := newNetwork(t, 1, faults{delay: time.Millisecond})
	first := n.ends[0].sealer.epoch
	for range 5 {
		before := [2]uint32{n.ends[0].sealer.epoch.number, n.ends[1].sealer.epoch.number}
		n.idle(2 * time.Minute)
		for side, s := range n.ends {
			require.Nil(t, s.End(), "an idle channel stays open")
			require.Greater(t, s.sealer.epoch.number, before[side])
		}
	}
	require.Zero(t, *first, "old keys are erased")

	a, b := connect(t)
	for minute := range 5 {
		a.Probe()
		next(a, start.Add(time.Duration(minute+1)*time.Minute))
	}
	require.EqualValues(t, 1, a.sealer.epoch.number, "the peer has not seen this epoch")

	a.Probe()
	payload, old := next(a, start), b.opener.epoch
	require.ErrorIs(t, b.Receive(start, flipped(payload, len(payload)-1)), ErrInvalid)
	require.Same(t, old, b.opener.epoch, "a forgery moves nothing")
	require.NoError(t, b.Receive(start, payload))
	require.Zero(t, *old)
}

func TestReplayIsNoAnswer(t *testing.T) {
	a, b := connect(t)
	a.Probe()
	require.NoError(t, b.Receive(start, next(a, start)))
	answer := next(b, start)
	require.NoError(t, a.Receive(start, bytes.Clone(answer)))

	now := start
	for a.End() == nil {
		require.ErrorIs(t, a.Receive(now, bytes.Clone(answer)), ErrInvalid)
		now = a.Deadline()
		a.Tick(now)
		next(a, now)
	}
	require.Equal(t, timeout, now.Sub(start))
	require.Equal(t, Timeout, a.End().Reason)
	require.NoError(t, b.Receive(now, a.End().Abort))
	require.Equal(t, &End{Reason: Timeout}, b.End())
	require.False(t, b.EOF())
}

func TestCloseGivesUpOnAPeerThatDoesNotRead(t *testing.T) {
	n := newNetwork(t, 1, faults{delay: time.Millisecond})
	a := n.ends[0]
	for range 3 {
		require.True(t, a.Write(nil, make([]byte, MaxMessage)))
		n.idle(time.Second)
	}
	a.Close()
	n.idle(2 * timeout)
	require.Nil(t, a.End(), "somebody is waiting for it")
	a.Abandon(n.now)
	n.idle(timeout + time.Second)
	require.Equal(t, Timeout, a.End().Reason)
	require.False(t, a.Delivered())
}

// forge returns an authentic record from s with any plaintext.
func forge(s *Stream, plaintext []byte) []byte {
	return s.sealer.seal(append(s.sealer.begin(nil), plaintext...))
}

func (r record) encode() []byte { return append(r.appendHeader(nil, len(r.data)), r.data...) }

func TestViolations(t *testing.T) {
	for name, plaintext := range map[string][]byte{
		"too short":            {0},
		"data is missing":      record{data: []byte{1}}.encode()[:recordHeaderSize],
		"seen an unsent one":   record{seen: 99}.encode(),
		"ack of unsent data":   record{ack: 1}.encode(),
		"beyond the credit":    record{offset: bufferSize, data: []byte{1}}.encode(),
		"the offset overflows": record{offset: math.MaxUint64, data: []byte{1, 2}}.encode(),
		"message too large":    record{data: binary.BigEndian.AppendUint32(nil, MaxMessage+1)}.encode(),
		"end inside a message": record{flags: flagFin, data: []byte{0, 0, 0, 2, 1}}.encode(),
	} {
		a, b := connect(t)
		require.NoError(t, b.Receive(start, forge(a, plaintext)), name)
		require.NotNil(t, b.End(), name)
		require.Equal(t, Violation, b.End().Reason, name)
		require.False(t, b.EOF() || b.Readable(), name)
	}
}

// FuzzStream feeds a stream with the records of a hostile peer that has the keys.
func FuzzStream(f *testing.F) {
	f.Add(record{data: []byte{0, 0, 0, 1, 7}}.encode(), record{flags: flagFin, offset: 5, seen: 1, ack: 4, credit: 9}.encode())
	f.Add(record{flags: flagConfirm, confirmation: new([64]byte)}.encode(), record{flags: flagAbort, data: []byte{1}}.encode())
	f.Fuzz(func(t *testing.T, first, second []byte) {
		stream := func() *Stream {
			return newStream(start, frame.Channel{}, make([]byte, secretSize), make([]byte, secretSize), timeout)
		}
		peer, s := stream(), stream()
		s.Write(nil, make([]byte, 100))
		for _, plaintext := range [][]byte{first, second} {
			for records := 0; next(s, start) != nil; records++ {
				require.Less(t, records, 10)
			}
			require.ErrorIs(t, s.Receive(start, bytes.Clone(plaintext)), ErrInvalid)
			_ = s.Receive(start, forge(peer, plaintext))
			for s.Readable() {
				require.LessOrEqual(t, len(s.ReadMessage()), len(first)+len(second))
			}
		}
	})
}

func FuzzCall(f *testing.F) {
	for kind := range CallKind(7) {
		f.Add((&Call{Kind: kind, ID: 7, TimeLeft: time.Second}).AppendHeader(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, ok := DecodeCall(b); ok {
			require.Equal(t, b, append(c.AppendHeader(nil), c.Body...))
		}
	})
}
