//go:build long || medium

package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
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
