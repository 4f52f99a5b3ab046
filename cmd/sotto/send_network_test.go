//go:build long || medium

package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
)

func TestSlowLinks(t *testing.T) {
	t.Parallel()
	for buffer, size := range map[int]int{0: 400_000, 8 << 20: 3_000_000} {
		t.Run(fmt.Sprint("buffer of ", buffer), func(t *testing.T) {
			if race.Enabled {
				size = 400_000 // still longer than --timeout
			}
			simulate(t, func(t *testing.T, ann, bob *user) {
				ann.throttle(buffer)
				bob.throttle(buffer)
				path, data := large(t, size)
				ann.succeeds("send", bob.address, path, path)
				ann.start(strings.Repeat("x", 400_000), "pub", "a").exits(0)
				time.AfterFunc(20*time.Second, bob.net.Cut)
				bob.succeeds("recv", "--idle=1ms")
				bob.has("film (2).mp4", data)
				assert.Equal(t, result{}, bob.succeeds("recv"), "everything was acknowledged")
			})
		})
	}
}

func TestSlowPeer(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	if race.Enabled {
		t.Skip("too slow with the race detector")
	}
	for _, c := range []struct {
		slow, until string
		size        int
	}{{"sender", "stored", console.MaxMessage + 1}, {"recipient", "stored", console.MaxMessage + 1}, {"recipient", "read", console.MaxMessage + 1}, {"recipient", "read", 1 << 20}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			simulate(t, func(t *testing.T, ann, bob *user) {
				map[string]*user{"sender": ann, "recipient": bob}[c.slow].throttle(0)
				path, data := large(t, c.size)
				recv := bob.start("", "recv", "--idle=16s") // a slow sender needs 10 s for its login and the first part
				time.Sleep(5 * time.Second)
				ann.succeeds("send", "--until", c.until, bob.address, path)
				recv.exits(0)
				bob.has("film.mp4", data)
			})
		})
	}
}

func TestTimeoutWithoutProgress(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, _ := large(t, 1<<20)
		start := time.Now()
		assert.Contains(t, ann.fails("send", "--until=read", "--timeout=2m", bob.address, path).errOut, "within --timeout")
		assert.InDelta(t, 120, time.Since(start).Seconds(), 2, "heartbeats are no progress")

		ann.throttle(8 << 20)
		bob.throttle(0)
		send, recv := ann.start("", "send", bob.address, path), bob.start("", "recv")
		time.Sleep(10 * time.Second)
		defer ann.net.Suspend()()
		defer bob.net.Suspend()()
		start = time.Now()
		assert.Contains(t, recv.exits(cli.ExitFailed).errOut, "mail may still be waiting")
		assert.Contains(t, send.exits(cli.ExitFailed).errOut, "within --timeout")
		assert.Less(t, time.Since(start), 3*time.Minute)
	})
}

func TestOneIdentityInSeveralCommands(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		recv, sub := bob.start("", "recv", "--follow"), bob.start("", "sub", "a/#")
		time.Sleep(time.Second)
		resume := bob.net.Suspend()
		time.Sleep(5 * time.Minute)
		resume()
		time.Sleep(time.Minute)

		bob.succeeds("pub", "a/b", "published")
		bob.succeeds("send", ann.address, "-m", "x")
		bob.succeeds("id", "--pairing", "--relay", account.DefaultRelay)
		bob.start("hello\n", "chat", "room").exits(0)
		bob.succeeds("block", ann.address)
		assert.Contains(t, ann.fails("send", bob.address, "-m", "x").errOut, "has blocked you")
		assert.Contains(t, bob.succeeds("unblock", "--json", ann.address).out, `"status":"unblocked"`)
		ann.succeeds("send", bob.address, "-m", "sent")
		recv.wants(&recv.out, "sent")
		sub.wants(&sub.out, "published")
		assert.Zero(t, recv.end())
		assert.Zero(t, sub.end())
	})
}

func TestHTTPStatus(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.status.Store(http.StatusUnauthorized)
		assert.Regexp(t, "^sotto: .*401.*--relay.*\n$", ann.fails("recv").errOut)
		follow := ann.start("", "recv", "--follow")
		follow.wants(&follow.errOut, "401.*--relay")

		ann.status.Store(http.StatusTooManyRequests)
		time.AfterFunc(10*time.Second, func() { ann.status.Store(0) })
		ann.succeeds("send", bob.address, "-m", "x")
	})
}
