package main

import (
	"crypto/ed25519"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// admitsV1 reports whether the relay at url confirms a v1 login of id.
func admitsV1(t *testing.T, url string, id *crypto.Identity) bool {
	c := talk(t, ws.Dialer(url, nil))
	defer c.Close(transport.CloseNormal, "")
	challenge := []byte(c.hear()[frame.BrepHeaderSize:])
	answer := frame.Brep{Type: frame.TypeHandshake, Sender: id.Public(), Payload: challenge, Signature: id.Sign(challenge)}
	require.NoError(t, c.write(answer.Append(nil)))
	_, _, err := c.Read()
	return err == nil
}

func TestForgetV2(t *testing.T) {
	home(t)
	data := t.TempDir()
	r := serve(t, "--data", data)
	var ids []*crypto.Identity
	for range 2 {
		file, _ := person(t)
		require.Zero(t, sotto(t, "recv", idle, "--identity", file, "--relay", r.url).code)
		id, err := crypto.LoadIdentity(file)
		require.NoError(t, err)
		ids = append(ids, id)
	}
	assert.False(t, admitsV1(t, r.url, ids[0]))
	require.Zero(t, r.end())

	r = serve(t, "--data", data, "--forget-v2", ids[0].String())
	assert.True(t, admitsV1(t, r.url, ids[0]))
	assert.False(t, admitsV1(t, r.url, ids[1]))

	assert.Contains(t, sotto(t, "serve", "--forget-v2", "x").errOut, "--forget-v2: invalid key")
	assert.Contains(t, sotto(t, "serve", "--forget-v2", ids[0].String(), "--require-v2").errOut, "cannot be combined with --require-v2")
}

func TestBrepInUse(t *testing.T) {
	dial := ws.Dialer(serve(t, "--brep-in-use", "share").url, nil)
	first, second, sender := loginAsV1(t, dial, 1), loginAsV1(t, dial, 1), loginAsV1(t, dial, 2)
	message := sender.frameTo(first.key, 5)
	require.NoError(t, sender.write(message))
	first.expect(message)
	second.expect(message)

	dial = ws.Dialer(serve(t, "--brep-in-use", "reject").url, nil)
	first = loginAsV1(t, dial, 1)
	newcomer := talk(t, dial)
	challenge := []byte(newcomer.hear()[frame.BrepHeaderSize:])
	answer := frame.Brep{Type: frame.TypeHandshake, Sender: first.key, Payload: challenge, Signature: [64]byte(ed25519.Sign(v1Key(1), challenge))}
	require.NoError(t, newcomer.write(answer.Append(nil)))
	_, _, err := newcomer.Read()
	assert.ErrorContains(t, err, "1008")
	require.NoError(t, loginAsV1(t, dial, 2).write(message))
	first.expect(message)
}
