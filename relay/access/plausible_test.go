package access

import (
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
)

func logTo(log *strings.Builder) *slog.Logger { return slog.New(slog.NewTextHandler(log, nil)) }

func TestImplausibleTokensAdmitNobody(t *testing.T) {
	const good = "9f2c41d7be0a6385c1e94f7a02d8b653"
	doubtful := []string{
		"relay_access_token", "--------------------", "ann@example.org", "firstname.lastname@example.org", "=-=-=-=-=-=-=-=-=-=-",
		"RelayAccessTokens", "YOUR_TOKEN_GOES_HERE", "changemechangeme", "production-token-2024", "[production_tokens]", "<insert-a-token-here>",
		"xxxxxxxxxxxxxxxxxxxxxxxx", "1234567890123456", "abcdefghijklmnopqrstuvwxyz", "deadbeefdeadbeefdeadbeef", "Password123456789",
		"https://relay.example.org/x9", "/run/secrets/sotto", "${SOTTO_TOKEN_1}xq7Zk", "2026-01-15T10:00:00Z", "192.168.100.200:8080",
		"SOTTO_TOKEN=" + good, "ann:" + good, good + "#Ann", "//" + good, "hunter2",
		"Annas-iPhone-15-Pro", "Grandpa-iPad-10th-gen", "Oma_Samsung_GalaxyS24", "Familie-Mueller-Zugangsschluessel",
		"Tokens of the family", "Jürgen-Müller-Lüdenscheidt",
		"00000000-0000-0000-0000-000000000000", "0123456789abcdef0123456789abcdef",
	}
	var log strings.Builder
	path := file(t, good+"\n"+strings.Join(doubtful, "\n"))
	a := open(t, Config{TokenFile: path, Logger: logTo(&log)})
	assert.NotContains(t, log.String(), "line=1\n")
	for i, token := range doubtful {
		assert.Contains(t, log.String(), fmt.Sprintf("file=%s line=%d\n", path, i+2), token)
		assert.NotContains(t, log.String(), token)
		assert.Equal(t, relay.CodeNotAuthenticated, codeFor(t, a, relay.Credentials{Token: strings.Trim(token, "<>")}), token)
	}
	assert.Equal(t, relay.CodeNone, codeFor(t, a, relay.Credentials{Token: good}))

	log.Reset()
	open(t, Config{TokenFile: file(t, good+strings.Repeat("\nx", 1000)), Logger: logTo(&log)})
	assert.Equal(t, mostWarnings+1, strings.Count(log.String(), "\n"))

	for _, secret := range []string{"a-string-secret-at-least-256-bits-long", `"` + good + `"`, "JWT_SECRET=" + good, good + " # ours"} {
		_, err := Open(Config{JWT: JWTConfig{SecretFile: file(t, "\n"+secret)}, Logger: quiet})
		require.ErrorContains(t, err, "must have only a random secret", secret)
		assert.NotContains(t, err.Error(), good)
	}
}

func TestRandomTokensArePlausible(t *testing.T) {
	for name, encode := range map[string]func([]byte) string{
		"hex": hex.EncodeToString, "base64": base64.StdEncoding.EncodeToString, "base64url": base64.RawURLEncoding.EncodeToString,
		"base32":   base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString,
		"prefixed": func(b []byte) string { return fmt.Sprintf("sotto_%x", b) },
		"UUID":     func(b []byte) string { return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:]) },
	} {
		random := rand.NewChaCha8([32]byte{1})
		var doubted []string
		for range 2000 {
			var b [16]byte
			_, _ = random.Read(b[:])
			if token := encode(b[:]); implausibility(token) != "" {
				doubted = append(doubted, token)
			}
		}
		if strings.HasPrefix(name, "base") {
			assert.LessOrEqual(t, len(doubted), 2, "%s: %v", name, doubted)
		} else {
			assert.Empty(t, doubted, name)
		}
	}
	for _, unlucky := range []string{
		"sotto_00000000000000000000000000000000", "00000000-0000-4000-8000-000000000001", "DEADBEEF-FACE-4ABC-BEAD-DECADEFACADE",
		"deadbeefcafebabefacadedecadefeed", "31415926535897932384626433832795", "Ann-Smith-9f2c41d7be0a",
	} {
		assert.Empty(t, implausibility(unlucky), unlucky)
	}
}
