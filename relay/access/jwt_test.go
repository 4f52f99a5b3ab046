package access

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
)

const year2100 = `"exp":4102444800`

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func edKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil)
	return key
}

func sign(algorithm jose.SignatureAlgorithm, key any, claims string) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, nil))
	return must(must(signer.Sign([]byte("{" + claims + "}"))).CompactSerialize())
}

func publicPEM(key any) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(key))}))
}

func jwks(keys ...jose.JSONWebKey) string {
	return string(must(json.Marshal(jose.JSONWebKeySet{Keys: keys})))
}

func TestJWTSignatures(t *testing.T) {
	ed, ec, rs := edKey(), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), must(rsa.GenerateKey(rand.Reader, 2048))
	secret, keys := randomSecret, publicPEM(ed.Public())+publicPEM(ec.Public())+publicPEM(rs.Public())
	path, secretPath := file(t, keys), file(t, secret+"\r\n")
	a := open(t, Config{JWT: JWTConfig{KeyFile: path, SecretFile: secretPath}})
	admits := func(token string) bool { return codeFor(t, a, relay.Credentials{Token: token}) == relay.CodeNone }

	for algorithm, key := range map[jose.SignatureAlgorithm]any{jose.EdDSA: ed, jose.ES256: ec, jose.RS256: rs, jose.PS256: rs, jose.HS256: []byte(secret)} {
		assert.True(t, admits(sign(algorithm, key, year2100)), algorithm)
	}
	encode := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
	good := strings.Split(sign(jose.EdDSA, ed, year2100), ".")
	for name, token := range map[string]string{
		"another key":              sign(jose.EdDSA, edKey(), year2100),
		"unsigned":                 encode(`{"alg":"none"}`) + "." + good[1] + ".",
		"other claims":             good[0] + "." + encode(`{"exp":4102444801}`) + "." + good[2],
		"the key as a secret":      sign(jose.HS256, []byte(ed.Public().(ed25519.PublicKey)), year2100),
		"the key file as a secret": sign(jose.HS256, []byte(keys), year2100),
		"no JWT":                   "a.b.c",
	} {
		assert.False(t, admits(token), name)
	}

	require.NoError(t, os.WriteFile(path, []byte(keys[:len(keys)-40]), 0o600))
	require.NoError(t, os.WriteFile(secretPath, []byte(secret+"2"), 0o600))
	require.ErrorContains(t, a.Reload(), "expected complete PEM")
	assert.False(t, admits(sign(jose.HS256, []byte(secret), year2100)))
	assert.True(t, admits(sign(jose.RS256, rs, year2100)))
	require.NoError(t, os.WriteFile(path, must(json.Marshal(jose.JSONWebKey{Key: ed.Public()})), 0o600))
	require.NoError(t, a.Reload())
	assert.False(t, admits(sign(jose.RS256, rs, year2100)))
	assert.True(t, admits(sign(jose.EdDSA, ed, year2100)))
}

func TestJWTClaims(t *testing.T) {
	key := edKey()
	path := file(t, publicPEM(key.Public()))
	plain := open(t, Config{JWT: JWTConfig{KeyFile: path}})
	strict := open(t, Config{JWT: JWTConfig{KeyFile: path, Issuer: "us", Audience: "relay"}})
	check := func(a *Authenticator, claims string) (relay.Permit, error) {
		return a.Authenticate(t.Context(), relay.Credentials{Token: sign(jose.EdDSA, key, claims)})
	}
	in := func(d time.Duration) string { return fmt.Sprint(time.Now().Add(d).Unix()) }

	permit, err := check(strict, year2100+`,"sub":"ann","iss":"us","aud":["app","relay"],"nbf":`+in(30*time.Second)+`,"sotto":{"subscribe":["news/#"]}`)
	require.NoError(t, err)
	assert.Equal(t, relay.Permit{Subject: "ann", TokenID: permit.TokenID, Basis: permit.Basis, Expires: time.Unix(4102444800, 0), Topics: &relay.TopicPermissions{Subscribe: []string{"news/#"}}}, permit)
	permit, err = check(plain, year2100)
	require.NoError(t, err)
	assert.Nil(t, permit.Topics)
	for list, want := range map[string]relay.LogPermissions{``: {}, `"read"`: {Read: true}, `"write","read"`: {Read: true, Write: true}} {
		permit, err = check(plain, year2100+`,"sotto":{"logs":[`+list+`]}`)
		require.NoError(t, err)
		assert.Equal(t, &want, permit.Logs)
		assert.Nil(t, permit.Files)
		permit, err = check(plain, year2100+`,"sotto":{"files":[`+list+`]}`)
		require.NoError(t, err)
		assert.Equal(t, (*relay.FilePermissions)(&want), permit.Files)
		assert.Nil(t, permit.Logs)
	}

	for _, c := range []struct {
		a            *Authenticator
		claims, want string
	}{
		{plain, `"sub":"ann"`, "no expiry"},
		{plain, `"exp":` + in(-time.Second), "has expired"},
		{plain, `"exp":"tomorrow"`, "malformed"},
		{plain, year2100 + `,"nbf":` + in(time.Hour), "not valid yet"},
		{plain, year2100 + `,"aud":"app"`, "none configured"},
		{plain, year2100 + `,"sotto":{"publish":["a/#/b"]}`, "only valid lists"},
		{plain, year2100 + `,"sotto":{"letters":[]}`, "only valid lists"},
		{plain, year2100 + `,"sotto":{"logs":["#"]}`, `only "read" and "write"`},
		{plain, year2100 + `,"sotto":true`, "only valid lists"},
		{strict, year2100 + `,"aud":"relay"`, "another issuer"},
		{strict, year2100 + `,"iss":"us"`, "another audience"},
		{strict, year2100 + `,"iss":"us","aud":"app"`, "another audience"},
	} {
		_, err := check(c.a, c.claims)
		assert.ErrorContains(t, err, c.want, c.claims)
		assert.Equal(t, relay.CodeNotAuthenticated, relay.AsRefusal(err).Code)
	}
}

func TestInvalidConfig(t *testing.T) {
	key := edKey()
	private := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}))
	host := httptest.NewServer(http.NotFoundHandler())
	defer host.Close()
	for want, c := range map[string]JWTConfig{
		"admits nobody":              {},
		"needs a KeyFile":            {Issuer: "us"},
		"contains a private key":     {KeyFile: file(t, private)},
		"only the public one":        {KeyFile: file(t, jwks(jose.JSONWebKey{Key: key}))},
		"not an Ed25519, ECDSA":      {KeyFile: file(t, jwks(jose.JSONWebKey{Key: []byte("secret")}))},
		"no public key for sign":     {KeyFile: file(t, jwks(jose.JSONWebKey{Key: key.Public(), Use: "enc"}))},
		"needs at least 2048":        {KeyFile: file(t, publicPEM(must(rsa.GenerateKey(rand.Reader, 1024)).Public()))},
		"expected complete PEM":      {KeyFile: file(t, strings.Repeat("s", 64))},
		"looks like a key file":      {SecretFile: file(t, publicPEM(key.Public()))},
		"at least 32 bytes":          {SecretFile: file(t, "short")},
		"expected https://HOST/PATH": {JWKSURL: "example.org/hidden", Issuer: "us"},
		"status 404":                 {JWKSURL: host.URL + "/hidden", Issuer: "us"},
		"requires an Issuer":         {JWKSURL: host.URL, Audience: "relay"},
	} {
		_, err := Open(Config{JWT: c, Logger: quiet})
		require.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "hidden")
	}
}

func TestJWKS(t *testing.T) {
	first, second := jose.JSONWebKey{Key: edKey(), KeyID: "1"}, jose.JSONWebKey{Key: edKey(), KeyID: "2"}
	var published atomic.Value
	var fetches atomic.Int32
	published.Store("")
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		if published.Load() == "" {
			w.WriteHeader(http.StatusBadGateway)
		}
		fmt.Fprint(w, published.Load())
	}))
	defer host.Close()
	a := open(t, Config{JWT: JWTConfig{JWKSURL: host.URL, Require: &Claims{"iss": {"us"}}}})
	const claims = year2100 + `,"iss":"us"`
	code := func(key jose.JSONWebKey) relay.Code {
		return codeFor(t, a, relay.Credentials{Token: sign(jose.EdDSA, key, claims)})
	}
	pass := func(d time.Duration) {
		r := a.jwts.remote
		r.mu.Lock()
		defer r.mu.Unlock()
		r.fetched = r.fetched.Add(-d)
	}
	assert.Equal(t, relay.CodeOverloaded, code(first), "the client is to try again")

	published.Store(strings.Replace(jwks(first.Public()), "[", `[{"kty":"unknown"},`, 1))
	pass(jwksInterval)
	assert.Equal(t, relay.CodeNone, code(first))
	for range 20 {
		assert.Equal(t, relay.CodeNotAuthenticated, code(second))
	}
	assert.Less(t, fetches.Load(), int32(10), "strangers cause few fetches")

	published.Store("")
	require.ErrorContains(t, a.Reload(), "status 502")
	assert.Equal(t, relay.CodeNone, code(first), "the keys outlast an outage")

	published.Store(jwks(second.Public()))
	pass(jwksMaxAge)
	require.Eventually(t, func() bool { return code(first) == relay.CodeNotAuthenticated }, time.Minute, time.Millisecond)
	assert.Equal(t, relay.CodeNone, code(second))

	published.Store(jwks(first.Public()))
	pass(jwksInterval - 50*time.Millisecond)
	newcomer := relay.Credentials{Conn: relay.ConnInfo{Opened: time.Now()}, Token: sign(jose.EdDSA, first, claims)}
	assert.Equal(t, relay.CodeNone, codeFor(t, a, newcomer), "it waits for the next fetch")

	published.Store(`{"keys":[]}`)
	require.NoError(t, a.Reload())
	assert.Equal(t, relay.CodeNotAuthenticated, code(first))
}

func FuzzJWT(f *testing.F) {
	a := open(f, Config{JWT: JWTConfig{KeyFile: file(f, publicPEM(edKey().Public()))}})
	f.Add(sign(jose.EdDSA, edKey(), year2100))
	f.Fuzz(func(t *testing.T, token string) {
		assert.Equal(t, relay.CodeNotAuthenticated, codeFor(t, a, relay.Credentials{Token: token}))
	})
}
