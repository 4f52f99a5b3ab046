package crypto

import (
	"bytes"
	"crypto/fips140"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/encapsulation"
	"github.com/sotto-relay/sotto/internal/testenv/vectors"
)

func sharing(t testing.TB, key *SealKey) *SealKey {
	cache := encapsulation.NewCache(time.Now)
	t.Cleanup(cache.Close)
	return encapsulation.Bind(key, cache).(*SealKey)
}

func encapsulationOf(payload []byte) string {
	return string(payload[sealedHead:][:Suite(payload[targetSize]).encapsulatedSize()])
}

func TestSharedEncapsulation(t *testing.T) {
	const letters = 5
	from, to := generate(t), generate(t)
	for _, suite := range []Suite{SuiteX25519, SuiteXWing} {
		seal, open := sealPair(t, to.Public(), suite, KeyID{1})
		bound := sharing(t, seal)
		var payloads [letters][]byte
		var sigs [letters][64]byte
		distinct := make(map[string]bool)
		for i := range payloads {
			var err error
			payloads[i], sigs[i], err = Seal(from, bound, [16]byte{byte(i)}, Content{Data: []byte{byte(i)}})
			require.NoError(t, err)
			distinct[encapsulationOf(payloads[i])] = true
		}
		if suite == SuiteXWing && !fips140.Enabled() {
			assert.Len(t, distinct, 1)
		} else {
			assert.Len(t, distinct, letters)
		}
		alone, _, err := Seal(from, seal, [16]byte{letters}, Content{})
		require.NoError(t, err)
		assert.False(t, distinct[encapsulationOf(alone)], "the key that was bound shares nothing")

		for i, payload := range slices.Backward(payloads[:]) {
			for _, key := range []*OpenKey{open, withHPKE(t, seal)} {
				got, err := OpenSealed(from.Public(), [16]byte{byte(i)}, &sigs[i], payload, key)
				require.NoError(t, err)
				require.Equal(t, []byte{byte(i)}, got.Data)
			}
		}
	}
}

func TestSharedEncapsulationVectors(t *testing.T) {
	cases := vectors.Cases[sealedCase](t, "sealed_shared.json")
	key := cases[0].openKey(t)
	for _, c := range cases {
		f := parseFrame(t, c.Frame)
		require.Equal(t, encapsulationOf(parseFrame(t, cases[0].Frame).payload), encapsulationOf(f.payload))
		got, err := OpenSealed(f.sender, f.id, &f.sig, f.payload, key)
		require.NoError(t, err)
		requireContent(t, vectorContent(t, c.ContentType, c.Content), got)
	}
}

// FuzzRememberedSecrets damages a letter and signs it again. A key that knows its secret must answer as crypto/hpke does.
func FuzzRememberedSecrets(f *testing.F) {
	from, to, id := identity(f, bytes.Repeat([]byte{1}, 32)), identity(f, bytes.Repeat([]byte{2}, 32)), [16]byte{1}
	seal, warm := sealPair(f, to.Public(), SuiteXWing, KeyID{1})
	payload, sig, err := Seal(from, seal, id, Content{Data: []byte("letter")})
	require.NoError(f, err)
	_, err = OpenSealed(from.Public(), id, &sig, payload, warm)
	require.NoError(f, err)
	cold := withHPKE(f, seal)

	for _, at := range []int{0, sealedHead - 1, sealedHead, sealedHead + 600, sealedHead + 1119, sealedHead + 1120, len(payload) - 1} {
		f.Add(uint16(at), []byte{payload[at] ^ 1}, uint16(len(payload)))
		f.Add(uint16(0), []byte{}, uint16(at))
	}
	f.Add(uint16(sealedHead+1088), make([]byte, 32), uint16(len(payload))) // an ephemeral key of low order
	f.Add(uint16(0), []byte{}, uint16(len(payload)))
	f.Fuzz(func(t *testing.T, at uint16, patch []byte, length uint16) {
		damaged := bytes.Clone(payload)
		copy(damaged[int(at)%len(damaged):], patch)
		damaged = damaged[:min(int(length), len(damaged))]
		sig := SignFrame(from, typeSealed, id, damaged)
		want, wantErr := OpenSealed(from.Public(), id, &sig, damaged, cold)
		got, err := OpenSealed(from.Public(), id, &sig, damaged, warm)
		require.Equal(t, wantErr, err)
		require.Equal(t, want, got)
	})
}

func TestKeyRemembersOnlyTheLatestSecretsThatOpened(t *testing.T) {
	from := generate(t)
	seal, _ := sealPair(t, from.Public(), SuiteXWing, KeyID{1})
	right, err := newXWingKey(bytes.Repeat([]byte{1}, 32))
	require.NoError(t, err)
	wrong, err := newXWingKey(bytes.Repeat([]byte{2}, 32))
	require.NoError(t, err)
	payload, _, err := Seal(from, seal, [16]byte{}, Content{})
	require.NoError(t, err)
	info := sealInfo(SuiteXWing, from.Public(), from.Public(), [16]byte{})

	_, err = wrong.open(from.Public(), info, payload[sealedHead:])
	require.Error(t, err)
	assert.Zero(t, wrong.secrets.Len())

	_, err = right.open(from.Public(), info, payload[sealedHead:])
	require.NoError(t, err)
	private := right.mlkem
	right.mlkem = nil
	_, err = right.open(from.Public(), info, payload[sealedHead:])
	require.NoError(t, err, "without a decapsulation")

	right.mlkem = private
	for i := range maxSecrets {
		right.remember([32]byte{byte(i), byte(i >> 8)}, [32]byte{})
	}
	_, err = right.open(from.Public(), info, payload[sealedHead:])
	require.NoError(t, err, "after an eviction")
	assert.Equal(t, maxSecrets, right.secrets.Len())
}
