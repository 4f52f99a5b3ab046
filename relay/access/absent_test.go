package access

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func TestPushesEndWithTheReasonForTheLogin(t *testing.T) {
	const token, secret = annsToken, randomSecret
	id, signer, other := testenv.Identity(t), edKey(), edKey()
	address := relay.KeyAddress(id.Public())
	keys, tokens, otherTokens := file(t, id.String()), file(t, token), file(t, bobsToken)
	signerFile, otherFile := file(t, publicPEM(signer.Public())), file(t, publicPEM(other.Public()))
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, jwks(jose.JSONWebKey{Key: signer.Public()}))
	}))
	defer provider.Close()
	jwt := sign(jose.EdDSA, signer, year2100+`,"iss":"us","groups":["staff","choir"]`)
	requiring := func(claims Claims) Config { return Config{JWT: JWTConfig{KeyFile: signerFile, Require: &claims}} }

	for name, c := range map[string]struct {
		token         string
		login         Config
		keeping, ends []Config
	}{
		"listed key": {
			login:   Config{KeyFile: keys, TokenFile: tokens},
			keeping: []Config{{KeyFile: keys}},
			ends:    []Config{{KeyFile: file(t, testenv.Identity(t).String()), TokenFile: tokens}},
		},
		"listed token": {
			token: token, login: Config{TokenFile: tokens},
			keeping: []Config{{TokenFile: otherTokens, More: &Files{Tokens: []string{tokens}}}, {KeyFile: keys}},
			ends:    []Config{{TokenFile: otherTokens}, {JWT: JWTConfig{KeyFile: signerFile}}},
		},
		"signing key": {
			token: jwt, login: Config{JWT: JWTConfig{KeyFile: signerFile}},
			keeping: []Config{{JWT: JWTConfig{KeyFile: file(t, jwks(jose.JSONWebKey{Key: signer.Public(), KeyID: "named"}))}}},
			ends:    []Config{{JWT: JWTConfig{KeyFile: otherFile}}, {TokenFile: tokens}},
		},
		"shared secret": {
			token: sign(jose.HS256, []byte(secret), year2100), login: Config{JWT: JWTConfig{SecretFile: file(t, secret)}},
			ends: []Config{{JWT: JWTConfig{SecretFile: file(t, bobsToken)}}},
		},
		"provider": {
			token: jwt, login: Config{JWT: JWTConfig{JWKSURL: provider.URL, Issuer: "us"}},
			ends: []Config{{JWT: JWTConfig{JWKSURL: provider.URL + "/other", Issuer: "us"}}},
		},
		"required claims": {
			token: jwt, login: requiring(Claims{"groups": {"staff", "guests"}}),
			keeping: []Config{requiring(Claims{"groups": {"staff"}}), requiring(Claims{})},
			ends:    []Config{requiring(Claims{"groups": {"guests"}}), requiring(Claims{"level": {"2"}})},
		},
	} {
		permit, err := open(t, c.login).Authenticate(t.Context(), relay.Credentials{Address: address, Token: c.token})
		require.NoError(t, err, name)
		assert.NotContains(t, permit.Basis, token)
		info := relay.PushInfo{To: address, Permit: &relay.Permit{Basis: permit.Basis}}
		for i, config := range append(c.keeping, c.login) {
			assert.NoError(t, open(t, config).CheckPush(t.Context(), info), "%s %d", name, i)
		}
		for i, config := range c.ends {
			assert.Equal(t, relay.CodeDenied, relay.AsRefusal(open(t, config).CheckPush(t.Context(), info)).Code, "%s %d", name, i)
		}
	}
}

func TestPushesAfterOtherLogins(t *testing.T) {
	member := testenv.Identity(t)
	listed, stranger := relay.KeyAddress(member.Public()), relay.KeyAddress(testenv.Identity(t).Public())
	keys := file(t, member.String())
	byKey, byKeyOrToken := open(t, Config{KeyFile: keys}), open(t, Config{KeyFile: keys, TokenFile: file(t, annsToken)})
	allows := func(a *Authenticator, info relay.PushInfo) bool { return a.CheckPush(t.Context(), info) == nil }

	assert.True(t, allows(byKeyOrToken, relay.PushInfo{To: listed, Permit: new(relay.Permit), WasPublic: true}))
	assert.False(t, allows(byKeyOrToken, relay.PushInfo{To: stranger, Permit: new(relay.Permit), WasPublic: true}))
	assert.True(t, allows(byKeyOrToken, relay.PushInfo{To: stranger}), "an earlier release has not stored its token's ID")
	assert.False(t, allows(byKey, relay.PushInfo{To: stranger}))
	assert.True(t, allows(byKey, relay.PushInfo{To: stranger, Permit: new(relay.Permit)}), "admitted by the program's own rules")
}
