//go:build (long || medium) && unix

package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
)

// A forgingConn puts a frame of its own before the first sealed letter that it reads, as a relay could.
type forgingConn struct {
	transport.Conn
	forged, held []byte
}

func (c *forgingConn) Read() (transport.Kind, []byte, error) {
	if held := c.held; held != nil {
		c.held = nil
		return transport.Binary, held, nil
	}
	kind, message, err := c.Conn.Read()
	f, invalid := frame.DecodeBrep(message)
	if c.forged == nil || invalid != nil || f.Type != frame.TypeSealed {
		return kind, message, err
	}
	c.held = message
	message, c.forged = c.forged, nil
	return kind, message, err
}

// forgeFrom makes the user's relay invent an unsigned letter from sender on each connection.
func (u *user) forgeFrom(sender *user, text string) {
	from, err := crypto.ParsePublicKey(sender.address)
	require.NoError(u.t, err)
	to, err := crypto.ParsePublicKey(u.address)
	require.NoError(u.t, err)
	f := frame.Brep{Type: frame.TypeData, Sender: from, Payload: append(to[:], text...)}
	dial := u.dial
	u.dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return &forgingConn{Conn: conn, forged: f.Append(nil)}, nil
	}
}

func TestScriptsGetNoForgedLetter(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("contact", "add", "ann", ann.address)
		bob.forgeFrom(ann, "forged")
		recv := func(flags ...string) result {
			ann.succeeds("send", bob.address, "-m", "real")
			got := bob.succeeds(append([]string{"recv"}, flags...)...)
			assert.Contains(t, got.out, "real")
			return got
		}
		for _, flags := range [][]string{{"--exec", "cat"}, {"--json"}} {
			got := recv(flags...)
			assert.NotContains(t, got.out, "forged")
			assert.Regexp(t, "skipped a message that claims to be from ann .*--unsealed", got.errOut)

			got = recv(append([]string{"--unsealed"}, flags...)...)
			assert.Regexp(t, `^{"from":"`+ann.address+`","id":"\w+","type":"raw","protection":"clear","text":"forged"`, got.out)
			assert.Empty(t, got.errOut)
		}
		assert.Contains(t, recv().out, " [clear, unverified, in the name of ann]: forged\n")
	})
}

func TestUnsealedLettersWaitForTheFlag(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv", "--state") // with a state directory, which must not record skipped letters as handled
		ann.succeeds("send", bob.address, "-m", "a", "--clear")
		ann.succeeds("send", bob.address, "-m", "b", "--signed")
		ann.succeeds("send", bob.address, "-m", "c")
		start := time.Now()
		assert.Equal(t, "c1 ", attemptsIn(bob.succeeds("recv", "--discard", "--exec", "cat").out))
		assert.Less(t, time.Since(start), 5*time.Second, "recv does not wait for what it has skipped")
		assert.Equal(t, "a1 b1 ", attemptsIn(bob.succeeds("recv", "--unsealed", "--exec", "cat").out))
		assert.Equal(t, result{}, bob.succeeds("recv"))
	})
}
