package crypto

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// sdkRecoveryKey was written by the SDK of release b8e068f6.
const sdkRecoveryKey = "sotto-recovery-v1-8559a3a5-d3e8e45b-e3a49d27-5bd8efa5-91fe2c9b-a827fbd9-5f8f1281-17230a31-165e9d00"

func TestRecoveryKeyIsReadAsTyped(t *testing.T) {
	for _, typed := range []string{
		sdkRecoveryKey,
		"\ufeff \"" + strings.ToUpper(sdkRecoveryKey) + "\"\r\n",
		strings.ReplaceAll(sdkRecoveryKey, "-", " \n"),
		strings.ReplaceAll(sdkRecoveryKey, "-", "–\u00ad"),
	} {
		id, err := ParseRecoveryKey(typed)
		require.NoError(t, err, typed)
		text, err := FormatRecoveryKey(id)
		require.NoError(t, err)
		assert.Equal(t, sdkRecoveryKey, text)

		_, err = FormatRecoveryKey(id.WithX25519(id.X25519()))
		assert.ErrorContains(t, err, "separate X25519 key")
	}
}

func TestDamagedRecoveryKeyIsRefusedAndNotQuoted(t *testing.T) {
	for i := range len(sdkRecoveryKey) {
		before, after := sdkRecoveryKey[:i], sdkRecoveryKey[i+1:]
		for _, bad := range []string{before, before + "0" + after, before + "f" + after, before + "z" + after, sdkRecoveryKey + "00"} {
			_, err := ParseRecoveryKey(bad)
			if err == nil && strings.HasSuffix(bad, sdkRecoveryKey[len(recoveryPrefix):]) { // the prefix is optional
				continue
			}
			require.ErrorIs(t, err, ErrMalformed, bad)
			assert.NotRegexp(t, `[0-9a-f]{8}`, err.Error())
		}
	}
	_, err := ParseRecoveryKey(strings.Replace(sdkRecoveryKey, "v1", "v2", 1))
	assert.ErrorContains(t, err, "newer format")
}

func FuzzRecoveryKey(f *testing.F) {
	for _, c := range keptSecrets(f) {
		f.Add(c.Text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		id, err := ParseRecoveryKey(text)
		if err != nil {
			return
		}
		text, err = FormatRecoveryKey(id)
		require.NoError(t, err)
		again, err := ParseRecoveryKey(text)
		require.NoError(t, err)
		require.True(t, id.equal(again))
	})
}
