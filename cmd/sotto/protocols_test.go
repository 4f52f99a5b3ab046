//go:build long || medium

package main

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
)

// A talker says messages to a relay and hears its answers.
type talker struct {
	t *testing.T
	transport.Conn
}

func talk(t *testing.T, dial transport.Dialer) talker {
	t.Helper()
	conn, err := dial(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(transport.CloseNormal, "") })
	return talker{t, conn}
}

func (c talker) say(k transport.Kind, text string) {
	c.t.Helper()
	require.NoError(c.t, c.SetWriteDeadline(time.Now().Add(wait)))
	n, err := c.Write(k, [][]byte{[]byte(text)})
	require.NoError(c.t, err)
	require.Equal(c.t, 1, n)
}

func (c talker) hear() string {
	c.t.Helper()
	require.NoError(c.t, c.SetReadDeadline(time.Now().Add(wait)))
	_, msg, err := c.Read()
	require.NoError(c.t, err)
	return string(msg)
}

// register registers an address, and returns the token that datagrams need.
func (c talker) register(addr string) (token string) {
	c.t.Helper()
	c.say(transport.Text, `{"t":"register","addr":"`+addr+`"}`)
	var registered struct{ T, Addr, Token string }
	require.NoError(c.t, json.Unmarshal([]byte(c.hear()), &registered))
	require.Equal(c.t, "registered", registered.T)
	require.Equal(c.t, addr, registered.Addr)
	return registered.Token
}

// write sends a binary message of any size.
func (c talker) write(msg []byte) (err error) {
	for n := 0; n == 0 && err == nil; {
		n, err = c.Write(transport.Binary, [][]byte{msg})
	}
	return err
}

// expect checks the next message.
func (c talker) expect(want []byte) {
	c.t.Helper()
	require.NoError(c.t, c.SetReadDeadline(time.Now().Add(wait)))
	_, got, err := c.Read()
	require.NoError(c.t, err)
	require.True(c.t, bytes.Equal(want, got), "got %d bytes, want %d", len(got), len(want))
}

// A v1User is a client that has logged in with handshake v1.
type v1User struct {
	talker
	key [32]byte
}

func v1Key(seed byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, 32))
}

func loginAsV1(t *testing.T, dial transport.Dialer, seed byte) v1User {
	private := v1Key(seed)
	u := v1User{talk(t, dial), [32]byte(private[32:])}
	u.SetReadLimit(128 << 20)
	challenge := []byte(u.hear()[frame.BrepHeaderSize:])
	answer := frame.Brep{Type: frame.TypeHandshake, Sender: u.key, Payload: challenge, Signature: [64]byte(ed25519.Sign(private, challenge))}
	require.NoError(t, u.write(answer.Append(nil)))
	u.hear()
	return u
}

func (u v1User) frameTo(key [32]byte, size int) []byte {
	f := frame.Brep{Type: frame.TypeData, Sender: u.key, Payload: make([]byte, len(key)+size)}
	copy(f.Payload, key[:])
	return f.Append(nil)
}

// beLegacy announces itself as a relay that speaks v1 does.
func beLegacy(c transport.Conn) {
	defer c.Close(transport.CloseNormal, "")
	challenge := &frame.Brep{Type: frame.TypeHandshake, Payload: make([]byte, 32)}
	if _, err := c.Write(transport.Binary, [][]byte{challenge.Append(nil)}); err == nil {
		_, _, _ = c.Read()
	}
}
