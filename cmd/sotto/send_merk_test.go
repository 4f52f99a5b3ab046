//go:build long || medium

package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestExchangeWithMERKUser(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	separate, err := crypto.GenerateX25519()
	require.NoError(t, err)
	merk := testenv.Identity(t)
	merk = merk.WithX25519(separate)
	conn, err := ws.Dialer(r.url, nil)(t.Context())
	require.NoError(t, err)
	defer conn.Close(1000, "")
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(wait)))
	read := func() frame.Brep {
		_, b, err := conn.Read()
		require.NoError(t, err)
		f, err := frame.DecodeBrep(b)
		require.NoError(t, err)
		return f
	}
	write := func(kind frame.Type, payload []byte, signature [64]byte) {
		f := frame.Brep{Type: kind, Sender: merk.Public(), Signature: signature, Payload: payload}
		_, err := conn.Write(transport.Binary, [][]byte{f.Append(nil)})
		require.NoError(t, err)
	}
	challenge := read()
	write(challenge.Type, challenge.Payload, merk.Sign(challenge.Payload))
	read()
	send := func(flags ...string) result {
		return sotto(t, append([]string{"send", "--relay", r.url, "-m", "hi", merk.String()}, flags...)...)
	}

	got := send()
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Empty(t, got.out)
	assert.Regexp(t, "nothing was sent.*--x25519 KEY.*--signed", got.errOut)
	assert.Contains(t, send("--x25519", merk.String()).errOut, "same as TO")
	assert.Contains(t, send("--x25519", strings.Repeat("0", 64)).errOut, "not a usable key")
	got = send("--signed")
	require.Zero(t, got.code)
	assert.NotContains(t, got.errOut, "never seen", "although it has no card")
	assert.Equal(t, frame.TypeSignedData, read().Type)
	public := separate.Public()
	for _, key := range []string{hex.EncodeToString(public[:]), public.String()} {
		require.Zero(t, send("--x25519", key).code)
		f := read()
		content, err := crypto.OpenEncrypted(merk, f.Sender, &f.Signature, f.Payload)
		require.NoError(t, err)
		assert.Equal(t, "hi", string(content.Data))
	}

	var me struct{ Address, X25519 string }
	require.NoError(t, json.Unmarshal([]byte(sotto(t, "id", "--json").out), &me))
	to, err := account.ParseKey(me.Address)
	require.NoError(t, err)
	key, err := hex.DecodeString(me.X25519)
	require.NoError(t, err)
	payload, signature, err := crypto.SealEncrypted(merk, to, crypto.X25519Key(key), crypto.Content{Type: crypto.Text, Data: []byte("hello")})
	require.NoError(t, err)
	write(frame.TypeEncryptedData, payload, signature)
	recv := start(t, "recv", "--relay", r.url, "--follow")
	recv.wants(&recv.out, ": hello\n")
}

func TestLargeFileToMERKUser(t *testing.T) {
	t.Parallel()
	home(t)
	path, data := large(t, 5_000_000)
	separate, err := crypto.GenerateX25519()
	require.NoError(t, err)

	r := runRelay(t, "--preset", "merk", "--data", t.TempDir())
	merk := loginAsV1(t, ws.Dialer(r.url, nil), 1)
	to := crypto.PublicKey(merk.key).String()
	send := func(stdin string, args ...string) result {
		return sottoIn(t, stdin, nil, append([]string{"send", "--relay", r.url, to}, args...)...)
	}
	require.Zero(t, send("", "--signed", path).code)
	assert.True(t, bytes.Contains([]byte(merk.hear()), data))
	require.Zero(t, send("", "--state", "--x25519", separate.Public().String(), path).code)
	assert.Greater(t, len(merk.hear()), len(data))
	require.Zero(t, send(strings.Repeat("x", len(data)), "--clear").code)
	assert.Greater(t, len(merk.hear()), len(data))

	r = runRelay(t)
	loginAsV1(t, ws.Dialer(r.url, nil), 1)
	assert.Contains(t, send("", path).errOut, "--signed")
	got := send("", "--signed", path).errOut
	assert.Regexp(t, "too large: this relay accepts messages of up to 4.0 MiB.*brep-payload-bytes", got)
	assert.NotContains(t, got, "sealed")
}

func TestSealedLetterToMERKUserIsNeitherStoredNorKept(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--metrics", "127.0.0.1:0")
	to := crypto.PublicKey(loginAsV1(t, ws.Dialer(r.url, nil), 1).key).String()
	ann := newMember(t, r.url)
	path, _ := large(t, 5_000_000)
	for _, args := range [][]string{{"-m", "hi"}, {"-m", "hi", "--until", "read"}, {path}, {path, "--until", "read"}} {
		got := ann.exits(cli.ExitFailed, "send --state "+to, args...)
		assert.Empty(t, got.out)
		assert.Regexp(t, "nothing was sent.*MERK-BREP.*--x25519 KEY.*--signed", got.errOut)
		assert.NotContains(t, got.errOut, "Config.")
	}
	assert.Empty(t, ann.runs("recv").errOut)
	_, metrics := request(t, "GET", r.ready.Metrics)
	assert.Contains(t, metrics, "\nsotto_messages_held 0\n")
}
