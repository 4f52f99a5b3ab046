package access

import (
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
)

func TestJWTRecipients(t *testing.T) {
	signer := edKey()
	key := "Ab" + strings.Repeat("0", 62)
	for _, denyUnlisted := range []bool{false, true} {
		a := open(t, Config{JWT: JWTConfig{KeyFile: file(t, publicPEM(signer.Public())), DenyUnlisted: denyUnlisted}})
		check := func(claims string) (relay.Permit, error) {
			return a.Authenticate(t.Context(), relay.Credentials{Token: sign(jose.EdDSA, signer, year2100+claims)})
		}
		for claims, want := range map[string]*relay.RecipientPermissions{
			``:                             nil,
			`,"sotto":{"subscribe":["#"]}`: nil,
			`,"sotto":{"recipients":[]}`:   {},
			`,"sotto":{"recipients":null}`: {},

			`,"sotto":{"recipients":["json:bob","` + key + `"]}`: {Keys: [][32]byte{{0xab}}, Names: []string{"bob"}},
		} {
			permit, err := check(claims)
			require.NoError(t, err, claims)
			assert.Equal(t, want, permit.Recipients, claims)
		}
		for _, list := range []string{`["bob"]`, `["#"]`, `["json:"]`, `[7]`, `["` + key[2:] + `"]`, `"` + key + `"`, `{}`} {
			_, err := check(`,"sotto":{"recipients":` + list + `}`)
			assert.ErrorContains(t, err, `"recipients"`, list)
		}
	}
}

func FuzzRecipients(f *testing.F) {
	f.Add("json:bob," + strings.Repeat("a", 64))
	f.Fuzz(func(t *testing.T, text string) {
		list := strings.Split(text, ",")
		allowed, err := parseRecipients(list)
		if err == nil {
			assert.Equal(t, len(list), len(allowed.Keys)+len(allowed.Names))
		}
	})
}
