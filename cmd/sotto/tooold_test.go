//go:build long || medium

package main

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// withoutNumber removes the protocol number from a relay's challenge.
type withoutNumber struct{ transport.Conn }

func (c withoutNumber) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	return kind, bytes.Replace(message, []byte("sotto\x00"), []byte("random"), 1), err
}

func TestCommandsAtARelayThatIsTooOld(t *testing.T) {
	t.Parallel()
	home(t)
	dial := ws.Dialer(runRelay(t).url, nil)
	dialOld := func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		return withoutNumber{conn}, err
	}
	_, key := person(t)
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	for _, args := range []string{"send -m hi " + key, "recv", "recv --follow", "sub attic", "group create team", "share -m hi"} {
		got := startDialing(ctx, t, dialOld, strings.NewReader(""), nil, strings.Fields(args)...).exits(cli.ExitFailed)
		assert.Empty(t, got.out, args)
		assert.Equal(t, 1, strings.Count(got.errOut, "is too old for this program; upgrade the relay"), "%s: %s", args, got.errOut)
	}
}

// endedByLetter is a connection that breaks when a letter is written to it.
type endedByLetter struct {
	transport.Conn
	hasEnded *atomic.Bool
}

func (c endedByLetter) Write(kind transport.Kind, messages [][]byte) (int, error) {
	for _, message := range messages {
		if f, err := frame.DecodeBrep(message); err == nil && f.Type == frame.TypeSealed {
			c.hasEnded.Store(true)
			_ = c.Close(transport.CloseNormal, "")
			return 0, net.ErrClosed
		}
	}
	return c.Conn.Write(kind, messages)
}

func TestSendThatMeetsAnotherReleaseNamesTheKeptMessage(t *testing.T) {
	t.Parallel()
	home(t)
	url := runRelay(t).url
	var isReplaced atomic.Bool
	dial := func(ctx context.Context) (transport.Conn, error) {
		conn, err := ws.Dialer(url, nil)(ctx)
		if isReplaced.Load() {
			return withoutNumber{conn}, err
		}
		return endedByLetter{conn, &isReplaced}, err
	}
	file, key := person(t)
	args := []string{"send", key, "--state", "-m", "hi", "--relay", url}
	got := startDialing(t.Context(), t, dial, strings.NewReader(""), nil, args...).exits(cli.ExitFailed)
	assert.Regexp(t, "upgrade the relay; .*the message is kept in", got.errOut)

	args[4] = "never queued"
	got = startDialing(t.Context(), t, dial, strings.NewReader(""), nil, args...).exits(cli.ExitFailed)
	assert.NotContains(t, got.errOut, "kept")

	next := start(t, "send", key, "-m", "later", "--relay", url).exits(0)
	assert.Contains(t, next.errOut, "an earlier message")
	received := start(t, "recv", "--identity", file, "--idle", "50ms", "--relay", url).exits(0)
	assert.Regexp(t, `^.*: hi\n.*: later\n$`, received.out)
}
