//go:build long || medium

package main

import (
	"crypto/ed25519"
	"encoding/hex"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestServeDoesNotStartOpenByAccident(t *testing.T) {
	t.Parallel()
	secret := fileWith(t, jwtSecret)
	for want, args := range map[string][]string{
		"is empty, .* add --tokens FILE or --allow FILE": {"--config", writeSettings(t, "")},
		"is empty, .* remove --config":                   {"--config", writeSettings(t, "\ufeff \r\n")},
		"--jwks requires --jwt-issuer":                   {"--jwks", "http://127.0.0.1:1/keys", "--jwt-audience", "relay"},
		"needs --contacts FILE .* or --contacts open":    {"--preset", "crow"},
		"--jwt-issuer is empty":                          {"--jwt-secret", secret, "--jwt-issuer", ""},
		"--jwt-audience is empty":                        {"--jwt-secret", secret, "--jwt-audience", ""},
	} {
		r := sotto(t, append([]string{"serve", "--memory", "--listen", "ws://127.0.0.1:0"}, args...)...)
		assert.Equal(t, cli.ExitUsage, r.code, want)
		assert.Regexp(t, want, r.errOut)
	}
	private := runRelay(t, "--config", writeSettings(t, ""), "--preset", "crow", "--tokens", fileWith(t, sponsorToken))
	assert.Contains(t, private.errOut.String(), "the relay is private")
}

func TestAllowNeedsHandshakeV2(t *testing.T) {
	t.Parallel()
	member := v1Key(1)
	allow := "--allow=" + fileWith(t, hex.EncodeToString(member[32:]))
	for name, c := range map[string]struct {
		args     []string
		admitted bool
	}{
		"by default":            {nil, false},
		"with the flag":         {[]string{"--allow-v1"}, true},
		"with merk's preset":    {[]string{"--preset", "merk"}, true},
		"overriding the preset": {[]string{"--preset", "merk", "--allow-v1=false"}, false},
	} {
		r := runRelay(t, append(c.args, allow)...)
		conn := talk(t, ws.Dialer(r.url, nil))
		challenge := []byte(conn.hear()[frame.BrepHeaderSize:])
		answer := frame.Brep{Type: frame.TypeHandshake, Sender: [32]byte(member[32:]), Payload: challenge}
		answer.Signature = [64]byte(ed25519.Sign(member, challenge))
		conn.say(transport.Binary, string(answer.Append(nil)))
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(wait)))
		_, _, err := conn.Read()
		assert.Equal(t, c.admitted, err == nil, "%s: %v", name, err)
		if !c.admitted {
			r.wants(&r.errOut, "refused a client.*--allow-v1")
		}
	}
}

func TestCookiesOfOtherPagesNeedAnOriginOrAPreset(t *testing.T) {
	t.Parallel()
	page := &ws.DialOptions{Header: http.Header{"Origin": {"https://other.example"}, "Cookie": {"session=1"}}}
	for _, args := range [][]string{nil, {"--preset", "brainstorm", "--origin", "app.example"}} {
		r := runRelay(t, args...)
		_, err := ws.Dialer(r.url, page)(t.Context())
		assert.ErrorContains(t, err, "403", args)
		assert.Regexp(t, "WARN.*other.example.*--origin", r.errOut.String())
	}
	for _, args := range [][]string{{"--origin", "other.example"}, {"--origin", "*"}, {"--preset", "brainstorm"}} {
		talk(t, ws.Dialer(runRelay(t, args...).url, page)) // succeeds only if the WebSocket upgrade is allowed
	}
}
