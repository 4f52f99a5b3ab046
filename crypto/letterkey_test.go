package crypto

import (
	"bytes"
	"crypto/fips140"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/vectors"
)

// A correspondence is a sender with letter keys, and a recipient with a card.
type correspondence struct {
	from    *Identity
	letters *LetterKeys
	card    *Card
	keys    *CardKeys
	jump    time.Duration // of the sender's wall clock
}

func newCorrespondence(t testing.TB) *correspondence {
	if fips140.Enabled() {
		t.Skip("FIPS 140 mode seals without letter keys")
	}
	c := &correspondence{from: identity(t, bytes.Repeat([]byte{1}, 32))}
	c.letters = NewLetterKeys(c.from, func() time.Time { return time.Now().Add(c.jump) })
	t.Cleanup(c.letters.Close)
	to := identity(t, bytes.Repeat([]byte{2}, 32))
	var err error
	c.keys, err = to.CardKeys(1)
	require.NoError(t, err)
	c.card, err = NewCard(to, 1, time.UnixMilli(0), time.UnixMilli(1), c.keys)
	require.NoError(t, err)
	return c
}

// coldKeys returns private keys that remember nothing.
func (c *correspondence) coldKeys(t testing.TB) []*OpenKey {
	keys, err := c.keys.OpenKeys(c.card)
	require.NoError(t, err)
	return keys
}

func (c *correspondence) seal(t testing.TB, id byte) []byte {
	payload, _, err := c.letters.Seal(c.card, [16]byte{id}, Content{Data: []byte{id}})
	require.NoError(t, err)
	return payload
}

// key returns a name for the key of the next letter.
func (c *correspondence) key(t testing.TB) string { return string(c.seal(t, 0)[:letterKeyHead]) }

// openAs signs a payload as the letter of sender, and opens it.
func openAs(sender *Identity, id byte, payload []byte, keys []*OpenKey) (Content, ReceiptToken, error) {
	sig := SignFrame(sender, typeSealed, [16]byte{id}, payload)
	return OpenWithToken(sender.Public(), [16]byte{id}, &sig, payload, keys...)
}

func TestLettersWithOneKeyOpenAloneAndInAnyOrder(t *testing.T) {
	c := newCorrespondence(t)
	payloads := [][]byte{c.seal(t, 0), c.seal(t, 1), c.seal(t, 2)}
	warm := c.coldKeys(t)
	for i, payload := range slices.Backward(payloads) {
		require.Equal(t, payloads[0][:letterKeyHead], payload[:letterKeyHead])
		for _, keys := range [][]*OpenKey{warm, c.coldKeys(t)} {
			content, token, err := openAs(c.from, byte(i), payload, keys)
			require.NoError(t, err)
			assert.Equal(t, []byte{byte(i)}, content.Data)
			assert.Equal(t, NewLetterKeys(c.from, time.Now).Token(c.card.Identity(), [16]byte{byte(i)}), token)
		}
	}
}

func TestLetterKeyBindsSenderAndID(t *testing.T) {
	c := newCorrespondence(t)
	payload, keys := c.seal(t, 1), c.coldKeys(t)
	_, _, err := openAs(c.from, 1, payload, keys)
	require.NoError(t, err)

	_, _, err = openAs(generate(t), 1, payload, keys)
	assert.ErrorIs(t, err, ErrOpen, "a stranger has signed it")
	_, _, err = openAs(c.from, 2, payload, keys)
	assert.ErrorIs(t, err, ErrOpen, "under another id")
	_, err = OpenSealed(c.from.Public(), [16]byte{1}, new([64]byte), payload, keys...)
	assert.ErrorIs(t, err, ErrSignature)
}

func TestRepeatedIDHasAnotherNonce(t *testing.T) {
	c := newCorrespondence(t)
	first, second := c.seal(t, 1), c.seal(t, 1)
	require.Equal(t, first[:letterKeyHead], second[:letterKeyHead])
	assert.NotEqual(t, first[letterKeyHead:][:letterNonceSize], second[letterKeyHead:][:letterNonceSize])
}

func TestLetterKeyEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCorrespondence(t)
		key := c.key(t)
		changes := func() bool {
			before := key
			key = c.key(t)
			return key != before
		}
		for range lettersPerKey - 1 {
			require.False(t, changes())
		}
		assert.True(t, changes(), "after 256 letters")
		for _, c.jump = range []time.Duration{letterKeyLife, 0} {
			assert.True(t, changes(), "when the wall clock jumps")
		}

		time.Sleep(letterKeyLife - time.Millisecond)
		assert.False(t, changes())
		time.Sleep(time.Millisecond)
		synctest.Wait()
		assert.Empty(t, c.letters.keys, "it leaves memory without another letter")

		assert.True(t, changes())
		c.letters.Close()
		assert.True(t, changes())
		assert.True(t, changes())
	})
}

func TestSenderKeepsABoundedNumberOfKeys(t *testing.T) {
	c := newCorrespondence(t)
	kept := c.key(t)
	other := *c.card
	other.xwing = new(*c.card.xwing)
	for i := range 2 * maxKeysOfASender {
		other.xwing.id = KeyID{byte(i), byte(i >> 8)}
		c.letters.use(&other)
	}
	assert.Len(t, c.letters.keys, maxKeysOfASender)
	assert.Equal(t, kept, c.key(t))
}

func TestRecipientRemembersOnlyTheLatestKeysThatOpened(t *testing.T) {
	c := newCorrespondence(t)
	payload, keys := c.seal(t, 1), c.coldKeys(t)
	key := keys[1].xwing()
	_, _, err := openAs(c.from, 2, payload, keys)
	require.Error(t, err)
	assert.Zero(t, key.letterKeys.Len())

	_, _, err = openAs(c.from, 1, payload, keys)
	require.NoError(t, err)
	private := key.mlkem
	key.mlkem = nil
	_, _, err = openAs(c.from, 1, payload, keys)
	require.NoError(t, err, "without a decapsulation")

	key.mlkem = private
	for i := range maxKeysOfARecipient {
		key.remember([32]byte{byte(i), byte(i >> 8)}, nil)
	}
	_, _, err = openAs(c.from, 1, payload, keys)
	require.NoError(t, err, "after an eviction")
	assert.Equal(t, maxKeysOfARecipient, key.letterKeys.Len())
}

func TestLetterKeysPrintNoSecret(t *testing.T) {
	c := newCorrespondence(t)
	c.seal(t, 1)
	assert.NotContains(t, fmt.Sprintf("%v", c.letters), fmt.Sprint(c.letters.tokenSecret()))
}

// FuzzLetterKeys damages a letter and signs it again. It must be refused, in the same way with a warm and a cold cache.
func FuzzLetterKeys(f *testing.F) {
	c := newCorrespondence(f)
	payload, warm := c.seal(f, 1), c.coldKeys(f)
	_, _, err := openAs(c.from, 1, payload, warm)
	require.NoError(f, err)

	for at := range payload {
		if at < sealedHead+2 || at > letterKeyHead-34 || at%100 == 0 {
			f.Add(uint16(at), []byte{payload[at] ^ 1}, uint16(len(payload)))
			f.Add(uint16(0), []byte{}, uint16(at))
		}
	}
	f.Add(uint16(letterKeyHead-32), make([]byte, 32), uint16(len(payload))) // an ephemeral key of low order
	id := c.card.KeyID()
	f.Add(uint16(targetSize+1), id[:], uint16(len(payload)))
	f.Fuzz(func(t *testing.T, at uint16, patch []byte, length uint16) {
		damaged := bytes.Clone(payload)
		copy(damaged[int(at)%len(damaged):], patch)
		damaged = damaged[:min(int(length), len(damaged))]
		_, _, coldErr := openAs(c.from, 1, damaged, c.coldKeys(t))
		_, _, warmErr := openAs(c.from, 1, damaged, warm)
		require.Equal(t, coldErr, warmErr)
		require.Equal(t, bytes.Equal(damaged, payload), warmErr == nil)
	})
}

func TestLetterKeyVectors(t *testing.T) {
	type letterKeyCase struct {
		sealedCase
		Card, Token hexBytes
	}
	for _, c := range vectors.Cases[letterKeyCase](t, "letter_keys.json") {
		card, err := ParseCard(c.Card)
		require.NoError(t, err)
		assert.Equal(t, KeyID(c.KeyID), card.LetterKeyID())
		f := parseFrame(t, c.Frame)
		content, token, err := OpenWithToken(f.sender, f.id, &f.sig, f.payload, c.openKey(t))
		require.NoError(t, err)
		requireContent(t, vectorContent(t, c.ContentType, c.Content), content)
		assert.Equal(t, ReceiptToken(c.Token), token)
		assert.Equal(t, token, NewLetterKeys(identity(t, c.SenderSeed), time.Now).Token(card.Identity(), f.id))
	}
}

// Release 0536fc56 has sealed letters of suite 3 with one encapsulation, and they may still wait at relays.
func TestLettersWithASharedEncapsulationOpen(t *testing.T) {
	for _, c := range vectors.Cases[sealedCase](t, "sealed_shared.json") {
		f := parseFrame(t, c.Frame)
		got, err := OpenSealed(f.sender, f.id, &f.sig, f.payload, c.openKey(t))
		require.NoError(t, err)
		requireContent(t, vectorContent(t, c.ContentType, c.Content), got)
	}
}
