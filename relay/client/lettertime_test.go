package client

import (
	"context"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestLetterTime(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		time.Sleep(time.Hour)
		stored := time.Now()
		send(t, a, bob, "stored", Until(Stored))
		time.Sleep(time.Hour)
		b := r.client(bob, nil)
		require.WithinDuration(t, stored, next(t, b).Time, 0)

		live := time.Now()
		send(t, a, bob, "live")
		time.Sleep(time.Hour)
		require.WithinDuration(t, live, next(t, b).Time, 0, "its arrival")
	})
}

func TestRequeuedLettersKeepTheirTime(t *testing.T) {
	testenv.Medium(t)
	for name, interrupt := range map[string]func(*rig, *Client){
		"takeover":       func(*rig, *Client) {},
		"logout":         func(_ *rig, b *Client) { _ = b.Close() },
		"unacknowledged": func(*rig, *Client) { time.Sleep(time.Minute) },
		"restart":        func(r *rig, b *Client) { r.stop(); _ = b.Close(); time.Sleep(time.Second); r.start() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				bob := testenv.NumberedIdentity(2)
				a, b := r.client(testenv.NumberedIdentity(1), nil), r.client(bob, nil)
				sent := make([]time.Time, windowLetters+10)
				for i := range sent {
					time.Sleep(10 * time.Millisecond)
					sent[i] = time.Now()
					send(t, a, bob, strconv.Itoa(i)+strings.Repeat(" ", i%2*2000), Clear())
				}
				require.NoError(t, a.Close())
				time.Sleep(2 * time.Second)
				interrupt(r, b)
				b = r.client(bob, nil)
				for i := range sent {
					l := next(t, b)
					require.Equal(t, strconv.Itoa(i), strings.TrimSpace(l.Text()))
					require.WithinDuration(t, sent[i], l.Time, 0)
				}
			})
		})
	}
}

func TestTimeOfAStoredFile(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		synctest.Wait()
		offered := time.Now()
		_, err := a.SendOrStoreFile(t.Context(), bob.Public(), FileSource{Name: "a", Size: 1, Content: strings.NewReader("x")})
		require.NoError(t, err)
		time.Sleep(time.Hour)
		b := r.client(bob, func(c *Config) { c.Files = &FilePolicy{Accept: SaveTo(t.TempDir(), SaveLimits{})} })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		file, err := b.nextFile(ctx)
		require.NoError(t, err)
		require.WithinDuration(t, offered, file.Time, 0)
	})
}

func TestImpossibleTimesAreIgnored(t *testing.T) {
	now := time.Now()
	for _, since := range []int64{math.MinInt64, 0, now.UnixMilli() + 1, math.MaxInt64} {
		require.Equal(t, now, letterTime(since, now))
	}
}
