//go:build long || medium

package console

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var drawnLine = regexp.MustCompile(`\x1b\[\?7l(.*?)\x1b`)

// A screen is a Progress and what it has drawn.
type screen struct {
	Progress
	out   bytes.Buffer
	start time.Time
}

func onScreen(t *testing.T, test func(*testing.T, *screen)) {
	synctest.Test(t, func(t *testing.T) {
		s := &screen{start: time.Now()}
		s.Console = &Console{Stderr: &s.out, IsTerminal: true}
		defer s.Console.ClearStatus()
		test(t, s)
	})
}

func (s *screen) line() string {
	s.Console.status.mu.Lock()
	defer s.Console.status.mu.Unlock()
	lines := drawnLine.FindAllStringSubmatch(s.out.String(), -1)
	return lines[len(lines)-1][1]
}

// run reports five times a second for a file of 1 GiB, and returns the last value of done.
func (s *screen) run(d time.Duration, done, rate int64) int64 {
	for range d / (200 * time.Millisecond) {
		time.Sleep(200 * time.Millisecond)
		done += rate / 5
		_ = s.Report("a", "peer", done, 1<<30, s.start)
	}
	return done
}

func TestProgress(t *testing.T) {
	onScreen(t, func(t *testing.T, s *screen) {
		require.NoError(t, s.Report("a\x1b\tb", "peer", 1<<20, 4<<20, s.start))
		require.NoError(t, s.Report("not so soon", "peer", 2<<20, 4<<20, s.start))
		s.Console.Warnf("no bar before this")
		time.Sleep(time.Minute)
		s.Console.ClearStatus()
		want := fmt.Sprintf(statusFormat, `a\x1b b [#####               ]  25 % of 4.0 MiB`) + eraseLine + "sotto: no bar before this\n"
		assert.Equal(t, want, s.out.String())
		s.Console.IsTerminal = false
		require.NoError(t, s.Report("a", "peer", 1, 2, s.start))
		assert.Equal(t, want, s.out.String())
	})
}

func TestProgressShowsTheRecentRate(t *testing.T) {
	onScreen(t, func(t *testing.T, s *screen) {
		done := s.run(time.Second, 0, 500<<20) // resumed
		done = s.run(1200*time.Millisecond, done, 5<<20)
		assert.Contains(t, s.line(), "49 % of 1.0 GiB, 5.0 MiB/s, 1m44s left")
		done = s.run(6*time.Second, done, 10<<20)
		assert.Contains(t, s.line(), "10.0 MiB/s, 46s left")
		s.run(6*time.Second, done, 0)
		assert.Contains(t, s.line(), "GiB, stalled 6s")
		time.Sleep(time.Minute + time.Millisecond)
		assert.Contains(t, s.line(), "GiB, stalled 1m06s", "without a report")
		s.run(2*time.Second, done, 5<<20)
		assert.Contains(t, s.line(), "left")
	})
}

func TestProgressOfAlternatingTransfers(t *testing.T) {
	onScreen(t, func(t *testing.T, s *screen) {
		for i := range int64(10) {
			for _, rate := range []int64{1, 100} {
				time.Sleep(time.Second / 2)
				require.NoError(t, s.Report("a", fmt.Sprint(rate), i*rate, -1, s.start))
			}
		}
		assert.Equal(t, "a: 900 B, 100 B/s", s.line())
	})
}

func TestBarFitsEveryWidth(t *testing.T) {
	for text, columns := range map[string]int{"é": 1, "e\u0301": 1, "写": 2, "Ａ": 2, "😀": 2, "❤\ufe0f": 2, "👩\u200d💻": 4} {
		assert.Equal(t, columns, displayWidth(text), text)
		for _, size := range []int64{-1, 0, 1, 1 << 62} {
			for _, moved := range []time.Time{{}, time.Now().Add(time.Hour)} {
				b := bar{name: strings.Repeat(text, 100), done: max(size/3, 0), size: size, rate: 1023, moved: moved}
				for columns := range 200 {
					require.LessOrEqual(t, displayWidth(b.line(columns)), columns)
				}
				if moved.IsZero() {
					assert.Contains(t, b.line(19), "stalled")
				} else if size > 1 {
					assert.Contains(t, b.line(19), "left")
				}
			}
		}
	}
}
