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
		relay.CodeNotAuthenticated: open(t, Config{KeyFile: keys, TokenFile: file(t, "secret")}),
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
	var log strings.Builder
	path := file(t, "\ufeff# the team\r\n\r\n  ann-0123456789abcdef # Ann\r\n\"bob#1\",,\r\n")
	a := open(t, Config{TokenFile: path, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	admits := func(token string) bool { return codeFor(t, a, relay.Credentials{Token: token}) == relay.CodeNone }
	for _, token := range []string{"", "Ann", "# the team", "ann-0123456789abcde", "ANN-0123456789ABCDEF", "bob"} {
		assert.False(t, admits(token), token)
	}
	permit, err := a.Authenticate(t.Context(), relay.Credentials{Token: "bob#1"})
	require.NoError(t, err)
	assert.Equal(t, relay.Permit{Subject: "token on line 4", TokenID: TokenID("bob#1"), Basis: permit.Basis, Sponsor: permit.Sponsor}, permit)
	assert.Contains(t, log.String(), "short enough to be guessed")
	assert.Equal(t, 1, strings.Count(log.String(), "refused a client"))

	require.NoError(t, os.WriteFile(path, []byte("cat-secret\ndan dan-secret\n"), 0o600))
	err = a.Reload()
	require.ErrorContains(t, err, path+": line 2: ")
	assert.NotRegexp(t, "-secret|0123456789|bob", strings.ReplaceAll(err.Error()+log.String(), path, ""))
	assert.True(t, admits("ann-0123456789abcdef"))
	assert.False(t, admits("cat-secret"))

	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, a.Reload())
	assert.False(t, admits("ann-0123456789abcdef"))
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
