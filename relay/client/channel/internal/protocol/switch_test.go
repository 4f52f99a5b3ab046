package protocol

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// Each side switches carriers at random records. A carrier that was left may still deliver, late, or may lose
// its tail. The clock jumps often enough for keys to be updated.
func TestSwitching(t *testing.T) {
	runs, epochs := 10_000, uint32(0)
	if testenv.Quick() {
		runs = 300
	}
	content := make([]byte, 40_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for _, seed := range testenv.Seeds(t, uint64(runs)) {
		epochs += simulateSwitches(t, seed, content)
	}
	require.Greater(t, int(epochs), runs, "keys were updated")
}

func simulateSwitches(t *testing.T, seed uint64, content []byte) (epochs uint32) {
	random, now := rand.New(rand.NewPCG(seed, 0)), start
	secret := func(side int) []byte { return bytes.Repeat([]byte{byte(side)}, secretSize) }
	var (
		ends             [2]*Stream
		unsent, expected [2][]byte
		carriers         [2][][][]byte // of each sender, the oldest first
	)
	for side := range ends {
		ends[side] = newStream(now, frame.Channel{}, secret(side), secret(1-side), 1000*time.Hour)
		unsent[side] = content[random.IntN(len(content)):]
		expected[1-side], carriers[side] = unsent[side], make([][][]byte, 1)
	}
	finished := func(s *Stream) bool { return s.EOF() && s.out.finished() }
	for steps := 0; !finished(ends[0]) || !finished(ends[1]); steps++ {
		side := random.IntN(2)
		s, current := ends[side], len(carriers[side])-1
		if steps > 100_000 || s.End() != nil {
			t.Fatalf("seed %d: the stream is stuck or has ended: %v", seed, s.End())
		}
		switch action := random.IntN(40); {
		case action < 4 && !s.WriteClosed():
			n := min(random.IntN(8000), len(unsent[side]))
			require.True(t, s.Write(nil, unsent[side][:n]))
			if unsent[side] = unsent[side][n:]; len(unsent[side]) == 0 {
				s.CloseWrite()
			}
		case action < 18:
			if payload := s.Next(now, nil, 2000); payload != nil {
				carriers[side][current] = append(carriers[side][current], payload)
			}
		case action < 37:
			if queue := &carriers[side][max(current-random.IntN(5)/2, 0)]; len(*queue) > 0 {
				_ = ends[1-side].Receive(now, (*queue)[0])
				*queue = (*queue)[1:]
			}
		case action < 39:
			now = now.Add(time.Duration(random.IntN(20_000)) * time.Millisecond)
			s.Tick(now)
		default:
			left := carriers[side][current]
			carriers[side][current] = left[:random.IntN(len(left)+1)]
			carriers[side] = append(carriers[side], nil)
			s.Switch()
		}
		for s.Readable() {
			rest, ok := bytes.CutPrefix(expected[side], s.ReadMessage())
			if expected[side] = rest; !ok {
				t.Fatalf("seed %d: wrong bytes arrived", seed)
			}
		}
	}
	require.Zero(t, len(expected[0])+len(expected[1]), "seed %d", seed)
	return ends[0].sealer.epoch.number
}

func TestSwitchResendsAtOnceAndForgetsTheOldCarrier(t *testing.T) {
	a, b := connect(t)
	a.out.congestion.lost()
	a.Write(nil, []byte("move"))
	late := next(a, start)
	a.Switch()
	require.Equal(t, congestion{window: initialWindow}, a.out.congestion)
	require.NoError(t, b.Receive(start, next(a, start)))
	require.Equal(t, "move", string(b.ReadMessage()))
	require.True(t, b.Ready(), "it asked for an answer")
	require.ErrorIs(t, b.Receive(start, late), ErrInvalid)
}

func TestThrottleDrainsTheQueues(t *testing.T) {
	n := newNetwork(t, 1, faults{delay: 20 * time.Millisecond, bandwidth: 1 << 20})
	for _, on := range []bool{false, true, false} {
		n.ends[0].Throttle(on)
		n.maxQueue = 0
		n.transfer(100, 16<<10)
		require.Equal(t, on, n.maxQueue < 10*time.Millisecond, "the longest wait was %v", n.maxQueue)
	}
}
