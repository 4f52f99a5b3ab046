package crypto

import (
	"bytes"
	"crypto/fips140"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// withHPKE returns the private key of sealPair, for which OpenSealed uses only crypto/hpke.
func withHPKE(t testing.TB, to *SealKey) *OpenKey {
	key, err := to.suite.privateKey(bytes.Repeat([]byte{to.id[0]}, 32))
	require.NoError(t, err)
	return newOpenKey(to.keyName, key)
}

func TestSealAgreesWithHPKE(t *testing.T) {
	const letters = 20
	from, to := generate(t), generate(t)
	for _, suite := range []Suite{SuiteX25519, SuiteXWing} {
		seal, open := sealPair(t, to.Public(), suite, KeyID{1})
		ephemeral := map[string]bool{}
		for i := range letters {
			id, want := [16]byte{byte(i)}, Content{Data: bytes.Repeat([]byte{byte(i)}, i)}
			payload, sig, err := Seal(from, seal, id, want)
			require.NoError(t, err)
			for _, key := range []*OpenKey{open, withHPKE(t, seal)} {
				got, err := OpenSealed(from.Public(), id, &sig, payload, key)
				require.NoError(t, err)
				requireContent(t, want, got)
			}
			ephemeral[string(payload[sealedHead+suite.encapsulatedSize()-32:][:32])] = true
		}
		assert.Len(t, ephemeral, letters)
		assert.Equal(t, fips140.Enabled(), seal.peer == nil, "whether crypto/hpke has sealed them")
	}
}

func TestSealInFIPSMode(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	const tests = "SealAgreesWithHPKE|VerifyEdges|SealedVectors|LettersWithASharedEncapsulationOpen|LetterKeyVectors"
	cmd := exec.Command(self, "-test.run=^Test("+tests+")$")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=on")
	out, err := cmd.CombinedOutput()
	assert.NoError(t, err, "%s", out)
}

func TestSealToLowOrderKey(t *testing.T) {
	from := generate(t)
	key, err := NewSealKey(from.Public(), SuiteX25519, KeyID{1}, (&[32]byte{1})[:])
	require.NoError(t, err)
	_, _, err = Seal(from, key, [16]byte{1}, Content{})
	require.ErrorIs(t, err, ErrWeakKey)
}
