package access

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

const (
	annsToken    = "sotto_9f2c41d7be0a6385c1e94f7a02d8b653"
	bobsToken    = "Zt3nWq8yKd5mRv2xJh7cFs4bLp9gEu6a"
	randomSecret = "Xq4vLm8tRz2kWd6nHc9sBf3yPg7jUa5e"
)

var quiet = slog.New(slog.DiscardHandler)

func file(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func open(t testing.TB, c Config) *Authenticator {
	t.Helper()
	if c.Logger == nil {
		c.Logger = quiet
	}
	a, err := Open(c)
	require.NoError(t, err)
	return a
}

func codeFor(t *testing.T, a *Authenticator, c relay.Credentials) relay.Code {
	_, err := a.Authenticate(t.Context(), c)
	return relay.AsRefusal(err).Code
}

func TestOnlyProvenKeysCount(t *testing.T) {
	var members []*crypto.Identity
	var list string
	for seed := range byte(8) { // both signs occur
		id := testenv.NumberedIdentity(seed + 1)
		members, list = append(members, id), list+id.String()+"\n"
	}
	stranger := testenv.Identity(t)
	keys := file(t, list)

	for refusal, a := range map[relay.Code]*Authenticator{
		relay.CodeDenied:           open(t, Config{KeyFile: keys}),
		relay.CodeNotAuthenticated: open(t, Config{KeyFile: keys, TokenFile: file(t, annsToken)}),
	} {
		for _, id := range append(members, stranger) {
			key, want := id.Public(), relay.CodeNone
			if id == stranger {
				want = refusal
			}
			in := func(realm relay.Realm) relay.Address { return relay.Address{Realm: realm, Name: string(key[:])} }
			assert.Equal(t, want, codeFor(t, a, relay.Credentials{Address: in(relay.RealmBrep), Token: "wrong"}))
			assert.Equal(t, want, codeFor(t, a, relay.Credentials{Address: in(relay.RealmMailbox)}))
			assert.Equal(t, want, codeFor(t, a, relay.Credentials{Address: in(relay.RealmJSON), X25519Key: id.X25519().Public()}))
			assert.Equal(t, refusal, codeFor(t, a, relay.Credentials{Address: in(relay.RealmJSON)}), "a name proves nothing")
		}
		assert.Equal(t, refusal, codeFor(t, a, relay.Credentials{}))
	}
}

func TestTokenFile(t *testing.T) {
	const bob = bobsToken + "#1"
	var log strings.Builder
	path := file(t, "\ufeff# the team\r\n\r\n  "+annsToken+" # Ann\r\n\""+bob+"\",,\r\n")
	a := open(t, Config{TokenFile: path, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	admits := func(token string) bool { return codeFor(t, a, relay.Credentials{Token: token}) == relay.CodeNone }
	for _, token := range []string{"", "Ann", "# the team", annsToken[:len(annsToken)-1], strings.ToUpper(annsToken), bobsToken} {
		assert.False(t, admits(token), token)
	}
	permit, err := a.Authenticate(t.Context(), relay.Credentials{Token: bob})
	require.NoError(t, err)
	want := relay.Permit{Subject: "token on line 4", TokenID: TokenID(bob), Basis: permit.Basis, Sponsor: permit.Sponsor}
	assert.Equal(t, want, permit)
	assert.Equal(t, 1, strings.Count(log.String(), "refused a client"))

	require.NoError(t, os.WriteFile(path, []byte(randomSecret+"\ndan-secret "+annsToken+"\n"), 0o600))
	err = a.Reload()
	require.ErrorContains(t, err, path+": line 2: ")
	assert.NotRegexp(t, "-secret|9f2c41|Zt3nWq|Xq4vLm", strings.ReplaceAll(err.Error()+log.String(), path, ""))
	assert.True(t, admits(annsToken))
	assert.False(t, admits(randomSecret))

	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, a.Reload())
	assert.False(t, admits(annsToken))
}

func TestHeadingsAndNamesInATokenFileAdmitNobody(t *testing.T) {
	var log strings.Builder
	path := file(t, "token\nAnn\n"+annsToken+"\nBob\n"+bobsToken+"\n"+annsToken+"\n")
	a := open(t, Config{TokenFile: path, Logger: logTo(&log)})
	for _, text := range []string{"token", "Ann", "Bob"} {
		assert.Equal(t, relay.CodeNotAuthenticated, codeFor(t, a, relay.Credentials{Token: text}), text)
	}
	for token, subject := range map[string]string{annsToken: "token on line 3", bobsToken: "token on line 5"} {
		permit, err := a.Authenticate(t.Context(), relay.Credentials{Token: token})
		require.NoError(t, err)
		assert.Equal(t, subject, permit.Subject)
	}
	assert.Equal(t, 4, strings.Count(log.String(), "ignoring a line"))
	assert.Regexp(t, "repeats the token of line 3.* line=6", log.String())

	require.NoError(t, os.WriteFile(path, []byte("token\nAnn\n"), 0o600))
	require.NoError(t, a.Reload())
	assert.Equal(t, relay.CodeNotAuthenticated, codeFor(t, a, relay.Credentials{Token: "Ann"}))
	assert.Contains(t, log.String(), "no usable token")
}

func TestLoginWithV1IsNotAListedKey(t *testing.T) {
	id := testenv.Identity(t)
	keys, tokens := file(t, id.String()), file(t, annsToken)
	for name, c := range map[string]struct {
		config Config
		token  string
		want   relay.Code
	}{
		"only keys":              {Config{KeyFile: keys}, "", relay.CodeDenied},
		"only keys, any token":   {Config{KeyFile: keys}, annsToken, relay.CodeDenied},
		"without a token":        {Config{KeyFile: keys, TokenFile: tokens}, "", relay.CodeDenied},
		"with a wrong token":     {Config{KeyFile: keys, TokenFile: tokens}, bobsToken, relay.CodeNotAuthenticated},
		"with a listed token":    {Config{KeyFile: keys, TokenFile: tokens}, annsToken, relay.CodeNone},
		"allowed by the setting": {Config{KeyFile: keys, AllowV1: true}, "", relay.CodeNone},
	} {
		login := relay.Credentials{Address: relay.KeyAddress(id.Public()), Weak: true, Token: c.token}
		assert.Equal(t, c.want, codeFor(t, open(t, c.config), login), name)
	}
}

func FuzzFiles(f *testing.F) {
	f.Add("token # name\n'other';\n")
	f.Add(`{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`)
	f.Add("-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\n-----END PUBLIC KEY-----\n")
	f.Add(`{"publish":["a/+"],"subscribe":["#"]}`)
	f.Fuzz(func(t *testing.T, text string) {
		p := tokenParser{set: make(tokenSet)}
		for line := range input.Lines(text) {
			_ = p.addLine(line)
		}
		assert.LessOrEqual(t, len(p.set), strings.Count(text, "\n")+1)
		jwks, err := parseJWKS([]byte(text))
		assert.True(t, err == nil || jwks.keys == nil)
		keys, err := parsePEMKeys([]byte(text))
		assert.Equal(t, err == nil, len(keys) > 0)
		permit, err := new(jwtVerifier).permit([]byte(`{"sotto":`+text+","+year2100+"}"), "")
		assert.True(t, err != nil || permit.Topics != nil, "a claim never lifts the restrictions")
	})
}
