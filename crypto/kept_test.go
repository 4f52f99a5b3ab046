package crypto

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/input"
)

// A keptSecret is a case that the SDK's tests run too. Want is an address or a token.
type keptSecret struct{ Kind, Name, Text, Want, Error string }

func keptSecrets(t testing.TB) (cases []keptSecret) {
	text, err := os.ReadFile("testdata/kept.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &cases))
	return cases
}

func (c keptSecret) read() (string, error) {
	parse := ParseRecoveryKey
	switch c.Kind {
	case "token":
		return httpconn.ParseToken(c.Text)
	case "identity":
		parse = ParseIdentity
	}
	id, err := parse(c.Text)
	if err != nil {
		return "", err
	}
	return id.Public().String(), nil
}

func TestSecretsAsPeopleKeepThem(t *testing.T) {
	for _, c := range keptSecrets(t) {
		got, err := c.read()
		assert.Equal(t, c.Want, got, "%s, %s: %v", c.Kind, c.Name, err)
		if c.Error != "" && assert.ErrorContains(t, err, c.Error, c.Name) {
			assert.NotRegexp(t, `[0-9a-f]{8}`, err.Error())
		}
	}
}

func TestSecretInPlaceOfAPathCreatesNoFile(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, secret := range []string{sdkRecoveryKey, sdkRecoveryKey[len(recoveryPrefix)+1:], FormatIdentity(generate(t))} {
		_, err := LoadOrCreateIdentity(secret)
		assert.ErrorIs(t, err, input.ErrSecretAsPath)
		assert.ErrorIs(t, generate(t).Save(secret), input.ErrSecretAsPath)
	}
	_, err := LoadOrCreateIdentity(generate(t).Public().String())
	assert.NoError(t, err, "an address is a name")
}

func FuzzKeptIdentityAndToken(f *testing.F) {
	for _, c := range keptSecrets(f) {
		f.Add(c.Text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := ParseIdentity(text); err != nil {
			require.NotRegexp(t, `[0-9a-f]{8}`, err.Error())
		}
		token, _ := httpconn.ParseToken(text)
		require.Contains(t, text, token, "a token is never corrected")
	})
}
