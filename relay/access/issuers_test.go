package access

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
)

var base64URL = base64.RawURLEncoding.EncodeToString

// signText makes a JWT with exactly this header and these claims.
func signText(key ed25519.PrivateKey, header, claims string) string {
	signed := base64URL([]byte("{"+header+"}")) + "." + base64URL([]byte("{"+claims+"}"))
	return signed + "." + base64URL(ed25519.Sign(key, []byte(signed)))
}

func edJWK(key ed25519.PrivateKey, more string) string {
	return fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","x":%q%s}`, base64URL(key.Public().(ed25519.PublicKey)), more)
}

func TestNamesAndTypesOfClaims(t *testing.T) {
	key := edKey()
	a := open(t, Config{JWT: JWTConfig{KeyFile: file(t, edJWK(key, `,"alg":"EdDSA"`))}})
	check := func(header, claims string) (relay.Permit, error) {
		return a.Authenticate(t.Context(), relay.Credentials{Token: signText(key, header, claims)})
	}
	for claims, want := range map[string]string{
		`"exp":1,"EXP":4102444800`:                           "has expired",
		`"Exp":4102444800`:                                   "no expiry",
		`"exp":1,` + year2100:                                "same name",
		`"exp":1,"\u0065xp":4102444800`:                      "same name",
		`"exp":1700000000000`:                                "milliseconds",
		`"exp":1.7e15`:                                       "milliseconds",
		`"exp":-62135596800`:                                 "has expired",
		year2100 + `,"nbf":4102444000,"NBF":1`:               "not valid yet",
		year2100 + `,"aud":"app","AUD":[]`:                   "none configured",
		year2100 + `,"aud":{}`:                               "none configured",
		year2100 + `,"sub":["ann"]`:                          "string or a number",
		year2100 + `,"Sotto":{}`:                             "lower case",
		year2100 + `,"sotto":{"publish":[],"PUBLISH":["#"]}`: "must have only",
		year2100 + `,"sotto":{"publish":[],"publish":["#"]}`: "same name",
		year2100 + `,"sotto":{"publish":[1]}`:                "must have only",
		year2100 + `,"sotto":"everything"`:                   "must have only",
	} {
		_, err := check(`"alg":"EdDSA"`, claims)
		assert.ErrorContains(t, err, want, claims)
	}
	for _, header := range []string{`"ALG":"EdDSA"`, `"alg":"none","Alg":"EdDSA"`, `"alg":"none","alg":"EdDSA"`, `"alg":"ed25519"`, `"alg":"Ed25519","crit":["x"],"x":1`} {
		_, err := check(header, year2100)
		assert.ErrorIs(t, err, errInvalidToken, header)
	}
	assert.Equal(t, relay.CodeNotAuthenticated, codeFor(t, a, relay.Credentials{Token: signText(edKey(), `"alg":"Ed25519"`, year2100)}))

	permit, err := check(`"alg":"Ed25519","typ":"at+jwt"`,
		`"exp":4102444800.5,"EXP":1,"sub":12345678901234567890,"SUB":"root","jti":7,"aud":[],"sotto":"{\"publish\":[\"a\"]}","SOTTO":{"publish":["#"]}`)
	require.NoError(t, err)
	assert.Equal(t, "12345678901234567890", permit.Subject)
	assert.Equal(t, &relay.TopicPermissions{Publish: []string{"a"}}, permit.Topics)
}

func TestRequiredClaims(t *testing.T) {
	key := edKey()
	path := file(t, edJWK(key, `,"alg":"Ed25519"`))
	for _, c := range []struct {
		require           Claims
		admitted, refused []string
	}{
		{
			Claims{"hd": {"a.example", "b.example"}, "email_verified": {"true"}},
			[]string{`"hd":"a.example","email_verified":true`, `"hd":"b.example","email_verified":"true"`},
			[]string{`"hd":"a.example"`, `"hd":"a.example","email_verified":false`, `"HD":"a.example","email_verified":true`, `"hd":"x a.example","email_verified":true`},
		},
		{Claims{"repository_owner_id": {"65"}}, []string{`"repository_owner_id":65`, `"repository_owner_id":"65"`}, []string{`"repository_owner_id":650`, `"repository_owner_id":null`}},
		{Claims{"cognito:groups": {"staff"}}, []string{`"cognito:groups":["x","staff"]`}, []string{`"cognito:groups":[]`, `"cognito:groups":{"staff":1}`, `"cognito:groups":[["staff"]]`}},
		{Claims{"resource_access.my.app.roles": {"user"}}, []string{`"resource_access":{"my.app":{"roles":["user"]}}`}, []string{`"resource_access":{"other":{"roles":["user"]}}`, `"roles":["user"]`}},
		{Claims{"https://example.org/roles": {"user"}}, []string{`"https://example.org/roles":["user"]`}, []string{`"https://example.org/roles":["User"]`}},
		{Claims{"scope": {"relay"}}, []string{`"scope":"openid relay"`, `"scope":["relay"]`}, []string{`"scope":"openid relay:read"`}},
		{Claims{"iss": {"a", "b"}, "aud": {"x", "y"}}, []string{`"iss":"a","aud":"y"`, `"iss":"b","aud":["z","x"]`}, []string{`"iss":["a"],"aud":"x"`, `"iss":"a"`, `"iss":"c","ISS":"a","aud":"x"`}},
	} {
		a := open(t, Config{JWT: JWTConfig{KeyFile: path, Require: &c.require}})
		for want, list := range map[relay.Code][]string{relay.CodeNone: c.admitted, relay.CodeNotAuthenticated: c.refused} {
			for _, claims := range list {
				assert.Equal(t, want, codeFor(t, a, relay.Credentials{Token: signText(key, `"alg":"EdDSA"`, year2100+","+claims)}), claims)
			}
		}
	}
	_, err := Open(Config{JWT: JWTConfig{KeyFile: path, Require: &Claims{"hd": nil}}})
	assert.ErrorContains(t, err, `required claim "hd"`)
}

func TestKeysAsProvidersPublishThem(t *testing.T) {
	rs := must(rsa.GenerateKey(rand.Reader, 2048))
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7e57ab1e)}
	der := bytes.Replace(must(x509.CreateCertificate(rand.Reader, template, template, rs.Public(), rs)), []byte("\x7e\x57\xab\x1e"), []byte("\xfe\x57\xab\x1e"), 1)
	_, err := x509.ParseCertificate(der)
	require.ErrorContains(t, err, "negative serial")
	certificate, std := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), base64.StdEncoding.EncodeToString
	rsaJWK := func(n, more string) string {
		return fmt.Sprintf(`{"keys":[{"kty":"RSA","e":"AQAB","n":%q%s}]}`, n, more)
	}
	for name, keys := range map[string]string{
		"negative serial":  rsaJWK(base64URL(rs.N.Bytes()), fmt.Sprintf(`,"x5c":[%q],"x5t":"not/base64url="`, std(der))),
		"padding":          rsaJWK(base64.URLEncoding.EncodeToString(rs.N.Bytes()), `,"kid":1`),
		"a leading zero":   rsaJWK(std(append([]byte{0}, rs.N.Bytes()...)), `,"N":"AQAB","USE":"enc"`),
		"only x5c":         fmt.Sprintf(`{"kty":"RSA","x5c":[%q]}`, std(der)),
		"PEM":              string(certificate),
		"PEM by key ID":    fmt.Sprintf(`{"one":%q}`, certificate),
		"another spelling": strings.Replace(rsaJWK(base64URL(rs.N.Bytes()), ""), "]}", `],"Keys":[]}`, 1),
	} {
		a, err := Open(Config{JWT: JWTConfig{KeyFile: file(t, keys)}, Logger: quiet})
		if assert.NoError(t, err, name) {
			assert.Equal(t, relay.CodeNone, codeFor(t, a, relay.Credentials{Token: sign(jose.RS256, rs, year2100)}), name)
		}
	}

	ec := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	point := must(ec.PublicKey.Bytes())
	a := open(t, Config{JWT: JWTConfig{KeyFile: file(t, fmt.Sprintf(`{"kty":"EC","crv":"P-256","x":%q,"y":%q}`, std(append([]byte{0}, point[1:33]...)), std(point[33:])))}})
	assert.Equal(t, relay.CodeNone, codeFor(t, a, relay.Credentials{Token: sign(jose.ES256, ec, year2100)}))

	for keys, want := range map[string]string{
		`{"KEYS":[]}`: "in lower case", `{"keys":[],"keys":[]}`: "same name", `{"keys":null}`: "not an array", `{"jwks_uri":"https://a"}`: "jwks_uri",
		edJWK(edKey(), fmt.Sprintf(`,"x5c":[%q]`, std(der))): "for another key",
	} {
		_, err := Open(Config{JWT: JWTConfig{KeyFile: file(t, keys)}})
		assert.ErrorContains(t, err, want)
	}
}

func TestJWKSWarnings(t *testing.T) {
	key := edKey()
	skipped := map[string]string{
		edJWK(key, `,"kid":"e","use":"enc"`):      `kid \"e\"): its \"use\"`,
		edJWK(key, `,"alg":"RSA-OAEP"`):           "RSA-OAEP",
		edJWK(key, `,"x":"AA"`):                   "same name",
		edJWK(key, `,"d":"c2VjcmV0"`):             "private key",
		`{"kty":"oct","k":"c2VjcmV0"}`:            `\"oct\"`,
		`{"kty":"OKP","crv":"Ed448","x":"AA"}`:    "Ed448",
		`{"kty":"RSA","n":"AQAB","e":"AQAB"}`:     "at least 2048",
		`{"kty":"RSA","n":"?","e":"AQAB"}`:        "not base64",
		`{"kty":"EC","crv":"secp256k1","x":"AA"}`: "secp256k1",
	}
	set := `{"keys":[` + edJWK(key, "")
	for jwk := range skipped {
		set += "," + jwk
	}
	set += "]}"
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fmt.Fprint(w, set); r.URL.Path == "/large" {
			fmt.Fprint(w, strings.Repeat(" ", maxKeyBytes))
		}
	}))
	defer host.Close()
	for _, c := range []JWTConfig{{JWKSURL: host.URL, Issuer: "us"}, {KeyFile: file(t, set)}} {
		var log strings.Builder
		a := open(t, Config{JWT: c, Logger: logTo(&log)})
		if c.JWKSURL != "" {
			require.NoError(t, a.Reload(), "which does not repeat the warnings")
		}
		assert.Equal(t, len(skipped), strings.Count(log.String(), "skipping a JWT key"))
		assert.NotContains(t, log.String(), "c2VjcmV0")
		for _, cause := range skipped {
			assert.Contains(t, log.String(), cause)
		}
	}
	_, err := Open(Config{JWT: JWTConfig{JWKSURL: host.URL + "/large", Issuer: "us"}, Logger: quiet})
	assert.ErrorContains(t, err, "too large")
}
